//! Finds Fabric's programs for a test, or [skips] it.

use std::path::PathBuf;

pub use skips::missing as say_skipped;

/// The folder of Fabric's programs; without it, says that `what` is not tried.
#[must_use]
pub fn fabric_programs(what: &str) -> Option<PathBuf> {
    programs("FABRIC_BIN", "Fabric's programs", what)
}

/// The same for those of v2.5.
#[must_use]
pub fn fabric_2_5_programs(what: &str) -> Option<PathBuf> {
    programs("FABRIC_BIN_25", "Fabric's programs of v2.5", what)
}

fn programs(variable: &str, whose: &str, what: &str) -> Option<PathBuf> {
    let programs = std::env::var_os(variable).map(PathBuf::from);
    if programs.is_none() {
        say_skipped(&format!("{what}: {variable} does not name the folder of {whose}"));
    }
    programs
}
