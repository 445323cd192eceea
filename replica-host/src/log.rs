//! Protects the log from input that others control, and the process from a log that nobody reads.

#[cfg(feature = "subscriber")]
pub mod library_pace;
#[doc(hidden)]
pub mod output;
pub mod pace;
#[doc(hidden)]
pub mod panics;
pub mod printable;
#[doc(hidden)]
pub mod stray_signals;
