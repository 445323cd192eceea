//! Protects the log from input that others control, and the process from a log that nobody reads.

#[cfg(feature = "subscriber")]
pub mod library_pace;
pub mod ongoing;
pub mod output;
pub mod pace;
pub mod panics;
pub mod printable;
pub mod stray_signals;
