//! `package`: builds what a release is installed from.

mod outside;

use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use clap::Parser;
use packaging::{PROGRAMS, archive, deb, has_dpkg, has_image_tools, image, run, tree, try_out};

/// Build the archive, the Debian package, the OCI image and the library crates, into target/package.
#[derive(Debug, Parser)]
#[command(name = "package")]
struct Arguments {
    /// Build for this target of Rust, such as aarch64-unknown-linux-gnu
    #[arg(long, value_name = "TRIPLE", conflicts_with_all = ["try_newest", "try_library"])]
    target: Option<String>,
    /// Instead, try `cargo install --git` of the last commit with the newest dependencies that Cargo.toml allows
    #[arg(long)]
    try_newest: bool,
    /// Instead, run the examples of `replicated-service` in an empty project that depends on the last commit by its git URL
    #[arg(long, conflicts_with = "try_newest")]
    try_library: bool,
}

fn main() -> anyhow::Result<()> {
    let Arguments { target: triple, try_newest, try_library } = Arguments::parse();
    if try_library {
        return outside::try_examples();
    }
    let target = std::path::absolute(std::env::var_os("CARGO_TARGET_DIR").map_or(tree().join("target"), Into::into))?;
    if try_newest { install_newest(&target) } else { build(&target, triple.as_deref()) }
}

fn build(target: &Path, triple: Option<&str>) -> anyhow::Result<()> {
    let mut build = cargo(target, "build");
    build.args(triple.map(|triple| format!("--target={triple}")));
    // Programs that were built before would name an earlier commit with the same sources.
    if std::env::var_os(COMMIT).is_none() && tree().join(".git").exists() {
        build.env(COMMIT, git(&["describe", "--always", "--dirty", "--abbrev=40", "--exclude=*"])?);
    }
    run(build.args(["--locked", "--release"]).args(PROGRAMS.map(|name| format!("--bin={name}"))))?;
    pack_libraries(target)?;
    let (programs, out) = (target.join(triple.unwrap_or_default()).join("release"), target.join("package"));
    println!("{}", archive(&programs, &out)?.display());
    match has_dpkg() {
        true => println!("{}", deb(&programs, &out)?.display()),
        false => println!("skipped: the Debian package needs dpkg-deb"),
    }
    match has_image_tools() {
        true => println!("{}", image(&programs, &out)?.display()),
        false => println!("skipped: the image needs mmdebstrap and umoci"),
    }
    Ok(())
}

/// Cargo checks each crate against the others from a registry in its build folder, and never unpacks the same
/// version of a registry's crate again. Without a new folder, a run would check against the crates of the first.
fn pack_libraries(target: &Path) -> anyhow::Result<()> {
    let folder = tempfile::tempdir_in(target)?;
    let mut package = cargo(target, "package");
    package.env("CARGO_BUILD_BUILD_DIR", folder.path()).args(["--locked", "--allow-dirty"]);
    run(package.args(LIBRARIES.map(|name| format!("-p{name}")))).map(drop)
}

/// `cargo install --git` takes the crates that it has built from one commit for those of any other. So it gets a new
/// build folder too.
fn install_newest(target: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(target)?;
    let folder = tempfile::tempdir_in(target)?;
    let (root, commit) = (tempfile::tempdir()?, git(&["rev-parse", "HEAD"])?);
    let mut install = cargo(folder.path(), "install");
    install.arg(format!("--git=file://{}", tree().display())).args(["--rev", &commit, "orderer-node", "--root"]);
    run(install.arg(root.path()).env_remove(COMMIT))?;
    let programs = root.path().join("bin");
    let version = run(Command::new(programs.join("orderer")).arg("--version"))?;
    ensure!(version.ends_with(&format!("({commit})")), "commit {commit} calls itself {version}");
    println!("{version}\n{}", try_out(&programs, &[])?);
    Ok(())
}

fn cargo(target: &Path, subcommand: &str) -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(tree()).env("CARGO_TARGET_DIR", target).arg(subcommand);
    cargo
}

fn git(arguments: &[&str]) -> anyhow::Result<String> {
    run(Command::new("git").current_dir(tree()).args(arguments))
}

const COMMIT: &str = "ORDERER_COMMIT_SHA";
const LIBRARIES: [&str; 6] =
    ["fabric-proto", "fabric-channel", "mod-smart", "replica-host", "service-protocol", "replicated-service"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trial_refuses_the_options_of_a_build_and_the_other_trial() {
        let is_taken = |line: &str| Arguments::try_parse_from(line.split(' ')).is_ok();
        assert!(is_taken("package --target aarch64-unknown-linux-gnu"));
        for trial in ["--try-newest", "--try-library"] {
            assert!(is_taken(&format!("package {trial}")));
            assert!(!is_taken(&format!("package {trial} --target aarch64-unknown-linux-gnu")));
        }
        assert!(!is_taken("package --try-newest --try-library"));
    }
}
