//! What a program that uses the library has to compile.

use std::process::Command;

use skips::deadline::InTime as _;

#[test]
fn the_library_brings_no_crate_that_only_the_orderer_needs() {
    let tree = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--offline", "--package", "replicated-service", "--edges", "normal"])
        .args(["--prefix", "none"])
        .env("CARGO_RESOLVER_FEATURE_UNIFICATION", "selected")
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output_in_time()
        .unwrap();
    assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
    let tree = String::from_utf8(tree.stdout).unwrap();
    let has = |name: &str| tree.lines().any(|line| line.split(' ').next() == Some(name));
    assert!(has("replica-host") && has("toml"), "{tree}");
    for unneeded in ["saphyr-parser", "tracing-subscriber"] {
        assert!(!has(unneeded), "{unneeded}");
    }
}
