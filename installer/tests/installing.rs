//! The installer as an operator uses it.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

use skips::deadline::InTime as _;

const INSTALLER: &str = env!("CARGO_BIN_EXE_installer");
const PROGRAMS: [&str; 4] = ["channel", "frontend-shim", "orderer", "orderer-node"];

#[test]
fn each_copy_is_its_program_under_any_name_and_writes_through_no_link() {
    let dir = tempfile::tempdir().unwrap();
    let (bin, old) = (dir.path().join("my bin"), dir.path().join("old"));
    fs::create_dir(&bin).unwrap();
    fs::write(&old, "an earlier release").unwrap();
    fs::hard_link(&old, bin.join("orderer")).unwrap();
    symlink(&old, bin.join("channel")).unwrap();

    let mut install = Command::new("sh");
    install.args(["-c", "umask 077 && exec \"$0\" 'my bin'", INSTALLER]).current_dir(dir.path());
    let output = install.output_in_time().unwrap();

    assert!(output.status.success(), "{output:?}");
    assert_eq!(names(&bin), PROGRAMS);
    assert_eq!(fs::read_to_string(&old).unwrap(), "an earlier release");
    for name in PROGRAMS {
        let renamed = dir.path().join("installer");
        fs::rename(bin.join(name), &renamed).unwrap();
        assert_eq!(fs::metadata(&renamed).unwrap().permissions().mode() & 0o7777, 0o755);
        let output = Command::new(&renamed).arg("--version").output_in_time().unwrap();
        assert!(output.stdout.starts_with(format!("{name} {}", env!("CARGO_PKG_VERSION")).as_bytes()), "{output:?}");
    }
}

#[test]
fn a_copy_that_cannot_be_written_replaces_nothing_and_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("orderer"), "an earlier release").unwrap();

    // A limit on the size of files stands in for a full disk.
    let mut install = Command::new("sh");
    install.args(["-c", "trap '' XFSZ && ulimit -f 8 && exec \"$0\" \"$1\"", INSTALLER]).arg(dir.path());
    let output = install.output_in_time().unwrap();

    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(error.contains(&format!("cannot write into {}; name a folder", dir.path().display())), "{error}");
    assert_eq!(names(dir.path()), ["orderer"]);
    assert_eq!(fs::read_to_string(dir.path().join("orderer")).unwrap(), "an earlier release");
}

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}
