//! Locates the programs under test.
//!
//! Cargo does not build another package's program for a test, so this module runs cargo on the same sources. That costs
//! a fraction of a second if the programs are up to date, and a stale program is never tested.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context as _, bail, ensure};

/// The programs of a release.
pub const PROGRAMS: [&str; 3] = ["orderer", "frontend-shim", "channel"];

/// The `orderer` program.
///
/// # Errors
/// It cannot be built; the text is cargo's.
pub fn orderer() -> anyhow::Result<PathBuf> {
    Ok(programs()?.join("orderer"))
}

/// The `frontend-shim` program.
///
/// # Errors
/// See [`orderer()`].
pub fn frontend_shim() -> anyhow::Result<PathBuf> {
    Ok(programs()?.join("frontend-shim"))
}

/// The root of the source tree.
#[must_use]
pub fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or(Path::new("/"))
}

/// The folder of the programs, which are built once for each test program.
///
/// # Errors
/// See [`orderer()`].
pub fn programs() -> anyhow::Result<&'static Path> {
    static BUILT: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let built = BUILT.get_or_init(|| build().map_err(|error| format!("{error:#}")));
    built.as_deref().map_err(|error| anyhow::anyhow!("{error}"))
}

fn build() -> anyhow::Result<PathBuf> {
    let profile = profile_folder()?;
    let target = profile.parent().context("the profile's folder is in a target folder")?;
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["build", "--quiet"]).args(PROGRAMS.map(|name| format!("--bin={name}"))).current_dir(workspace());
    // The variable could be relative to where cargo was started.
    command.env("CARGO_TARGET_DIR", target);
    if let Some(name) = profile.file_name().filter(|name| *name != "debug") {
        command.arg("--profile").arg(name);
    }
    let output = command.output().context("cannot run cargo")?;
    if !output.status.success() {
        bail!("cargo cannot build the programs:\n{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(profile)
}

/// The folder of this profile's programs: a test program lies somewhere below it, and cargo's lock marks it.
fn profile_folder() -> anyhow::Result<PathBuf> {
    let this = std::env::current_exe().context("a running program has a path")?;
    let folder = this.parent().context("a program is in a folder")?;
    Ok(folder.ancestors().find(|it| it.join(".cargo-build-lock").exists()).unwrap_or(folder).to_owned())
}

/// A program in the folder of the running one. Cargo does not build it.
///
/// # Errors
/// It is not there.
pub(crate) fn beside(name: &str) -> anyhow::Result<PathBuf> {
    let own = std::env::current_exe().context("cannot find this program's own file")?;
    let path = own.with_file_name(name);
    ensure!(path.exists(), "{} is not there: build it first, with the profile of this program", path.display());
    Ok(path)
}
