//! The version, commit and platform of this build.

/// The version of the workspace.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commit that this program was built from: `ORDERER_COMMIT_SHA` if that was set for the build, or else git's.
pub const COMMIT: &str = env!("BUILT_COMMIT");

/// The version and the commit, as `--version` shows them.
pub const WITH_COMMIT: &str = env!("BUILT_VERSION");

/// What `orderer version` prints, in the shape of Fabric's programs.
#[must_use]
pub fn describe() -> String {
    let (system, processor) = (std::env::consts::OS, std::env::consts::ARCH);
    format!("orderer:\n Version: {VERSION}\n Commit SHA: {COMMIT}\n OS/Arch: {system}/{processor}")
}
