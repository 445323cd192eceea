//! The build script of every program that is installed: finds out which commit it is built from.
//!
//! It runs again when the program's sources change, and not with every commit, which would compile everything anew.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo:rerun-if-env-changed={GIVEN}");
    let read = |file| std::fs::read_to_string(file).unwrap_or_default();
    let (own, workspace) = (read("Cargo.toml"), read("../Cargo.toml"));
    let ours = workspace.lines().filter_map(|line| {
        let (name, rest) = line.split_once(" = { path = \"")?;
        own.contains(&format!("\n{name}.workspace")).then_some(format!("../{}/src", rest.split('"').next()?))
    });
    for source in ours.chain(["src", "../Cargo.lock"].map(String::from)).filter(|path| Path::new(path).exists()) {
        println!("cargo:rerun-if-changed={source}");
    }
    let given = std::env::var(GIVEN).ok().filter(|commit| !commit.is_empty());
    let archived = || Some(ARCHIVED.to_owned()).filter(|commit| !commit.starts_with('$'));
    let commit = given.or_else(archived).or_else(checked_out).unwrap_or_else(|| "development build".to_owned());
    println!("cargo:rustc-env=BUILT_COMMIT={commit}");
    println!("cargo:rustc-env=BUILT_VERSION={} ({commit})", env!("CARGO_PKG_VERSION"));
}

/// Of our own repository only: the sources may lie inside another one.
fn checked_out() -> Option<String> {
    let head = std::fs::read_to_string("../.git/HEAD").unwrap_or_default();
    let mut git = Command::new("git");
    git.current_dir("..").args(["--git-dir=.git", "describe", "--always", "--dirty", "--abbrev=40", "--exclude=*"]);
    let commit = match (git.output().ok().filter(|output| output.status.success()), head.trim().strip_prefix("ref: ")) {
        (Some(output), _) => String::from_utf8(output.stdout).ok()?,
        // `cargo install --git` needs no git.
        (None, Some(branch)) => std::fs::read_to_string(Path::new("../.git").join(branch)).ok()?,
        (None, None) => head,
    };
    Some(commit.trim().to_owned()).filter(|commit| !commit.is_empty())
}

const GIVEN: &str = "ORDERER_COMMIT_SHA";

/// `git archive` fills this in.
const ARCHIVED: &str = "$Format:%H$";
