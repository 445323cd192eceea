//! How a test says that it cannot run here: with a line that begins with `skipped:`, which the gate counts.
//!
//! This is the one crate that the tests of all others can share, so it also has [`deadline`] and [`mod@reference`].
#![forbid(unsafe_code)]

pub mod deadline;
pub mod reference;

use std::io::Write as _;

/// Skips for lack of something that can be provided: a program, a right, a free port.
///
/// # Panics
/// The variable `NO_SKIPS` is set to anything but `0` or nothing.
#[track_caller]
pub fn missing(why: &str) {
    let is_forbidden = std::env::var_os("NO_SKIPS").is_some_and(|value| !value.is_empty() && value != "0");
    assert!(!is_forbidden, "NO_SKIPS forbids skipping: {why}");
    excused(why);
}

/// Skips for lack of something that no installation provides, such as a feature of the processor. It never fails.
pub fn excused(why: &str) {
    // The harness swallows `eprintln!`, and may be in the middle of a line. One write, because other tests print too.
    let line = format!("\nskipped: {}\n", why.trim().replace('\n', " "));
    // Nobody is there to hear it if this fails.
    drop(std::io::stderr().write_all(line.as_bytes()));
}
