//! The checked-in code belongs to the `.proto` files.

use std::collections::BTreeSet;
use std::fs;

use sha2::{Digest as _, Sha256};

#[test]
fn the_generated_code_was_made_from_the_sources_as_they_are() {
    let line = |file: fs::DirEntry| {
        format!("{}  {}", hex::encode(Sha256::digest(fs::read(file.path()).unwrap())), file.file_name().display())
    };
    let files = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/proto")).unwrap().map(Result::unwrap);
    let present: BTreeSet<_> =
        files.filter(|file| file.path().extension().is_some_and(|it| it == "proto")).map(line).collect();
    let compiled = include_str!("../../generated/sources.sha256").lines().map(str::to_owned).collect();
    assert_eq!(present, compiled, "run `cargo run -p fabric-proto --features generate`");
}
