//! Protects the log from input that others control.

#[cfg(feature = "subscriber")]
pub mod library_pace;
pub mod pace;
pub mod printable;
