//! Reads the files that people make, in the forms in which their editors and tools save them.
//!
//! Every program reads settings, certificates and keys through this crate. A file is either read as its author meant
//! it or refused with the cause. The modules work on bytes and text; the functions here add the file, a bound on its
//! size, and its name in every error. The module `yaml` needs the default feature of that name.
#![forbid(unsafe_code)]

pub mod address;
pub mod console;
pub mod credentials;
mod der;
mod file;
pub mod output;
mod pem;
#[cfg(all(test, feature = "yaml"))]
mod properties;
pub mod table;
pub mod text;
pub mod toml;
pub mod unknown_key;
pub mod value;
#[cfg(feature = "yaml")]
pub mod yaml;

pub use file::{
    BYTES_MAX, Cause, FileError, check_readable, read, read_at_most, read_certificates, read_private_key, read_text,
};
