//! The version of this release, as it is told to other processes and written into data folders.

/// The version of the workspace.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
