//! Reads the files that people make, and writes the files that they name for a command's output.
//!
//! Every program reads settings, certificates and keys through this module. A file is either read as its author meant
//! it or refused with the cause. The submodules work on bytes and text; the functions here add the file, a bound on its
//! size, and its name in every error. The module `yaml` needs the default feature of that name.

pub mod address;
pub mod console;
pub mod credentials;
mod file;
pub mod output;
#[cfg(all(test, feature = "yaml"))]
mod properties;
pub mod text;
pub mod toml;
pub mod value;
#[cfg(feature = "yaml")]
pub mod yaml;

pub use file::{
    BYTES_MAX, Cause, FileError, check_readable, is_pem_text, read, read_at_most, read_certificates, read_private_key,
    read_text,
};
