//! The text reports for administrators about a channel's configuration and its updates.
//!
//! The commands `channel` and `orderer settings` share this module. It is no interface for other programs.

pub mod display;
mod draft;
pub mod explain;
pub mod time;

pub use draft::{replace_file, write_update};
