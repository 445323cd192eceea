//! The wrapper of the compiler lowers the level of test programs in the default profile, and changes nothing else.

use std::process::Command;

use integration::binary::workspace;
use skips::deadline::InTime as _;

/// A test program of an optimised crate, in the order in which cargo gives these arguments.
const TEST: &str =
    "--crate-name sim -C opt-level=2 -C debug-assertions=on --test -C metadata=1 --out-dir target/debug/build/a/1/out";

#[test]
fn a_test_program_of_the_default_profile_is_not_optimised() {
    assert_eq!(passed_on(TEST), format!("{TEST} -C opt-level=0"));
}

#[test]
fn everything_else_is_built_as_cargo_asks() {
    for (old, new) in [
        ("--test", "--crate-type lib"),
        ("sim", "consensus"),
        ("opt-level=2", "opt-level=3"),
        (" -C debug-assertions=on", ""),
        ("/debug/", "/checked/"),
    ] {
        let arguments = TEST.replace(old, new);
        assert_eq!(passed_on(&arguments), arguments);
    }
}

/// The arguments that the compiler gets.
fn passed_on(arguments: &str) -> String {
    let mut wrapper = Command::new(workspace().join(".cargo/unoptimised-tests"));
    let output = wrapper.arg("echo").args(arguments.split(' ')).output_in_time().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
}
