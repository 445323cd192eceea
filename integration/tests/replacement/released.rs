//! The promises of the releases still hold.
//! What they stored opens, and what they showed still stands. Anything may be added. `tests/data/README.md` describes the
//! data.

mod archive;
mod command_lines;
mod networks;
mod operations;

use std::path::PathBuf;

use integration::binary::workspace;

fn file(name: &str) -> PathBuf {
    workspace().join("integration/tests/data/released").join(name)
}

fn text(name: &str) -> String {
    std::fs::read_to_string(file(name)).unwrap()
}

/// Title and text of each part of a file, which begins with a line `== title`.
fn sections(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.strip_prefix("== ").unwrap().split("\n== ").map(|section| section.split_once('\n').unwrap())
}

fn assert_nothing_is_gone(gone: &[String]) {
    assert!(gone.is_empty(), "released, and no longer there:\n{}", gone.join("\n"));
}
