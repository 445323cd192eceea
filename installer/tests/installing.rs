//! The installer as an operator uses it.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

use skips::deadline::InTime as _;

const EARLIER: &[u8] = b"an earlier release";
const PROGRAMS: [&str; 4] = ["channel", "frontend-shim", "orderer", "orderer-node"];

#[test]
fn everybody_may_run_each_copy_and_it_is_its_program_under_any_name() {
    let dir = tempfile::tempdir().unwrap();
    let bin = dir.path().join("my programs/bin");

    assert_eq!(install("umask 077", &bin), Ok(()));

    assert_eq!(names(&bin), PROGRAMS);
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!([mode(&bin), mode(bin.parent().unwrap())], [0o755; 2]);
    for name in PROGRAMS {
        let renamed = dir.path().join("installer");
        fs::rename(bin.join(name), &renamed).unwrap();
        assert_eq!(mode(&renamed), 0o755);
        let output = Command::new(&renamed).arg("--version").output_in_time().unwrap();
        assert!(output.stdout.starts_with(format!("{name} {}", env!("CARGO_PKG_VERSION")).as_bytes()), "{output:?}");
    }
}

#[test]
fn links_and_the_files_of_an_interrupted_run_are_replaced_and_not_written_through() {
    let dir = tempfile::tempdir().unwrap();
    let (bin, old) = (dir.path().join("bin"), dir.path().join("old"));
    fs::create_dir(&bin).unwrap();
    fs::write(&old, EARLIER).unwrap();
    fs::hard_link(&old, bin.join("orderer")).unwrap();
    symlink(&old, bin.join("channel")).unwrap();
    symlink(&old, bin.join(".installing-orderer")).unwrap();

    assert_eq!(install("true", &bin), Ok(()));

    assert_eq!(names(&bin), PROGRAMS);
    assert_eq!(fs::read(&old).unwrap(), EARLIER);
}

#[test]
fn an_installation_that_cannot_succeed_says_why_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (bin, orderer) = (dir.path(), dir.path().join("orderer"));
    fs::write(&orderer, EARLIER).unwrap();
    let refused = |before: &str, folder: &Path, why: &str| {
        let found = names(bin);
        let error = install(before, folder).unwrap_err();
        assert!(error.contains(why), "{error}");
        assert_eq!(names(bin), found);
        assert!(fs::read(&orderer).unwrap() == EARLIER);
    };

    // A limit on the size of files stands in for a full disk.
    refused("trap '' XFSZ && ulimit -f 8", bin, "name a folder that is yours and has room");
    refused("true", &orderer, "orderer is not a folder");
    fs::create_dir(bin.join("frontend-shim")).unwrap();
    refused("true", bin, "frontend-shim is a folder");
}

/// Runs the installer after the shell's command `before`. A failure gives what it has printed.
fn install(before: &str, folder: &Path) -> Result<(), String> {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{before} && exec \"$0\" \"$1\""), env!("CARGO_BIN_EXE_installer")]).arg(folder);
    let output = shell.output_in_time().unwrap();
    match output.status.code() {
        Some(0) => Ok(()),
        Some(1) => Err(String::from_utf8(output.stderr).unwrap()),
        _ => panic!("{output:?}"),
    }
}

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}
