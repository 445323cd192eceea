//! Protects the log from input that others control.

pub mod library_pace;
pub mod pace;
pub mod printable;
