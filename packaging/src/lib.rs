//! Packages of programs that are built already. The system's `tar` and `dpkg-deb` write them.
#![forbid(unsafe_code)]

mod architecture;
mod image;

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};

use self::architecture::Architecture;
pub use self::image::{has_image_tools, image};

/// What every package installs.
pub const PROGRAMS: [&str; 3] = ["orderer", "frontend-shim", "channel"];

/// Writes an archive with the programs of one folder and the manual into another. Gives its path.
///
/// # Errors
/// A file cannot be copied, or `tar` fails.
pub fn archive(programs: &Path, out: &Path) -> anyhow::Result<PathBuf> {
    let architecture = Architecture::of(programs).map_or(std::env::consts::ARCH, |it| it.rust);
    let name = format!("{NAME}-{VERSION}-{}-{architecture}", std::env::consts::OS);
    let (stage, file) = (tempfile::tempdir()?, out.join(format!("{name}.tar.gz")));
    let root = stage.path().join(&name);
    stage_common(programs, &root.join("bin"), &root)?;
    open_to_all(&root)?;
    run(Command::new("tar").args(["--owner=0", "--group=0", "-czf"]).arg(&file).arg("-C").arg(stage.path()).arg(name))?;
    Ok(file)
}

/// The same as a Debian package, with the units, their user and the sample configuration.
///
/// # Errors
/// A file cannot be copied, or `dpkg-deb` fails.
pub fn deb(programs: &Path, out: &Path) -> anyhow::Result<PathBuf> {
    let stage = tempfile::tempdir()?;
    let at = |path: &str| stage.path().join(path);
    stage_common(programs, &at("usr/bin"), &at("usr/share/doc").join(NAME))?;
    copy(&tree().join("configs/orderer.yaml"), &at("etc/hyperledger/fabric/orderer.yaml"))?;
    for name in ["orderer.service", "frontend-shim.service"] {
        let unit = at("lib/systemd/system").join(name);
        copy(&tree().join("configs").join(name), &unit)?;
        replace(&unit, &[("/usr/local/bin/", "/usr/bin/")])?;
    }
    copy(&tree().join("orderer-node/debian"), &at("DEBIAN"))?;
    let own = |_| run(Command::new("dpkg").arg("--print-architecture"));
    let architecture = Architecture::of(programs).map(|it| it.debian.to_owned()).or_else(own)?;
    let libc = run(Command::new("getconf").arg("GNU_LIBC_VERSION"))?.replace("glibc ", "");
    replace(&at("DEBIAN/control"), &[("@VERSION@", VERSION), ("@ARCHITECTURE@", &architecture), ("@LIBC@", &libc)])?;
    for script in ["postinst", "prerm"] {
        fs::set_permissions(at("DEBIAN").join(script), fs::Permissions::from_mode(0o755))?;
    }
    open_to_all(stage.path())?;
    let file = out.join(format!("{NAME}_{VERSION}_{architecture}.deb"));
    run(Command::new("dpkg-deb")
        .args(["--root-owner-group", "-Zgzip", "-z3", "--build"])
        .arg(stage.path())
        .arg(&file))?;
    Ok(file)
}

/// Can Debian packages be made on this machine?
#[must_use]
pub fn has_dpkg() -> bool {
    run(Command::new("dpkg-deb").arg("--version")).is_ok()
}

/// Runs a development network under load from the programs in this folder, away from any checkout. Gives what it
/// printed.
///
/// # Errors
/// It fails.
pub fn try_out(programs: &Path, more: &[OsString]) -> anyhow::Result<String> {
    let elsewhere = tempfile::tempdir()?;
    let mut dev = Command::new(programs.join("orderer"));
    run(dev.args(["dev", "--load", "50", "--for", "2"]).args(more).env_clear().current_dir(elsewhere.path()))
}

/// The root of the source tree.
#[must_use]
pub fn tree() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("")
}

/// Runs a command, and gives its standard output.
///
/// # Errors
/// It cannot be started, or fails.
pub fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = command.stderr(Stdio::inherit()).output().with_context(|| format!("cannot run {command:?}"))?;
    let said = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    ensure!(output.status.success(), "{command:?} ended with {}\n{said}", output.status);
    Ok(said)
}

fn stage_common(programs: &Path, bin: &Path, manual: &Path) -> anyhow::Result<()> {
    PROGRAMS.iter().try_for_each(|name| copy(&programs.join(name), &bin.join(name)))?;
    for entry in fs::read_dir(tree())? {
        let name = entry?.file_name();
        if name.to_str().is_some_and(|name| name.ends_with(".md") || ["LICENSE", "configs", "docs"].contains(&name)) {
            copy(&tree().join(&name), &manual.join(name))?;
        }
    }
    // The manual links to these.
    let pages = [
        "fabric-channel/CONTRACT.md",
        "integration/fuzz/README.md",
        "library/replicated-service/README.md",
        "library/steeldb/README.md",
    ];
    pages.iter().try_for_each(|page| copy(&tree().join(page), &manual.join(page)))
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to.with_file_name(""))?;
    run(Command::new("cp").arg("-R").arg(from).arg(to)).map(drop)
}

/// Whatever the builder's umask is.
fn open_to_all(root: &Path) -> anyhow::Result<()> {
    run(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(root)).map(drop)
}

fn replace(file: &Path, pairs: &[(&str, &str)]) -> anyhow::Result<()> {
    let text = pairs.iter().fold(fs::read_to_string(file)?, |text, (from, to)| text.replace(from, to));
    Ok(fs::write(file, text)?)
}

const NAME: &str = "bft-orderer";
const VERSION: &str = env!("CARGO_PKG_VERSION");
