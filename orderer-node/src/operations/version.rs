//! What this program is: version, commit, platform.

/// The version of the workspace.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commit it was built from: as the builder says in `ORDERER_COMMIT_SHA`, or as git does.
pub const COMMIT: &str = env!("BUILT_COMMIT");

/// The version and the commit, as `--version` shows them.
pub const WITH_COMMIT: &str = env!("BUILT_VERSION");

/// What `orderer version` prints, in the shape of Fabric's programs.
#[must_use]
pub fn describe() -> String {
    let (system, processor) = (std::env::consts::OS, std::env::consts::ARCH);
    format!("orderer:\n Version: {VERSION}\n Commit SHA: {COMMIT}\n OS/Arch: {system}/{processor}")
}
