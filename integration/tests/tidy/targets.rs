//! Few test programs are built, and that loses no test.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use integration::binary::workspace;
use serde::Deserialize;
use skips::deadline::InTime as _;

use crate::{complain, files, walk};

#[test]
fn a_target_is_tested_exactly_if_it_has_tests() {
    let mut complaints = Vec::new();
    for Target { name, kind, src_path, test, doctest, .. } in targets() {
        let (is_library, mut sources) = (kind == ["lib"], Vec::new());
        if is_library {
            walk(src_path.parent().unwrap(), ".rs", &mut sources);
            sources.retain(|path| *path != src_path.with_file_name("main.rs"));
        } else if kind == ["bin"] {
            sources.push(src_path);
        } else {
            continue;
        }
        let has_tests = sources.iter().any(|path| fs::read_to_string(path).unwrap().contains("#[cfg(test)]"));
        if test != has_tests {
            complaints.push(format!("{name} {kind:?}: test = {has_tests}"));
        }
        if is_library && doctest != sources.iter().any(|path| has_example(path)) {
            complaints.push(format!("{name} {kind:?}: doctest = {}", !doctest));
        }
    }
    complain("Cargo.toml should say", &complaints);
}

/// `cargo test` builds a program only for its own tests or for a test program of its crate, and the gate lints what
/// that builds. `.ci/long generated` lints the one that needs a feature.
#[test]
fn the_gate_compiles_every_program() {
    let mut complaints = Vec::new();
    for Package { targets } in packages() {
        if targets.iter().all(|target| target.kind != ["test"]) {
            let left_out = targets.into_iter().filter(|it| it.kind == ["bin"] && !it.test && it.features.is_empty());
            complaints.extend(left_out.map(|target| target.name));
        }
    }
    complain("these programs need a test", &complaints);
}

/// Cargo finds a program in `tests/NAME.rs` and `tests/NAME/main.rs`, but a `mod.rs` must be declared.
#[test]
fn every_folder_of_tests_is_part_of_a_program() {
    let mut complaints = Vec::new();
    let programs: Vec<_> = targets().into_iter().filter(|target| target.kind == ["test"]).collect();
    for path in files("mod.rs") {
        let folder = path.parent().unwrap();
        let (tests, name) = (folder.parent().unwrap(), folder.file_name().unwrap().display());
        if !tests.ends_with("tests") || !tests.with_file_name("Cargo.toml").exists() {
            continue;
        }
        let is_declared = programs.iter().map(|program| &program.src_path).any(|root| {
            let text = fs::read_to_string(root).unwrap();
            (root.parent() == Some(tests) && text.contains(&format!("mod {name};")))
                || (root.starts_with(tests) && text.contains(&format!("\"../{name}/mod.rs\"")))
        });
        if !is_declared {
            complaints.push(path.display().to_string());
        }
    }
    complain("no test program declares", &complaints);
}

#[test]
fn pages_comments_and_mutants_name_test_programs_that_exist() {
    let programs: BTreeSet<_> = targets().into_iter().filter(|it| it.kind == ["test"]).map(|it| it.name).collect();
    let mut complaints = Vec::new();
    for path in [".md", ".rs", ".mutant"].into_iter().flat_map(files) {
        for rest in fs::read_to_string(&path).unwrap().split("--test ").skip(1) {
            let name: String = rest.chars().take_while(|it| it.is_ascii_lowercase() || *it == '_').collect();
            if !name.is_empty() && !programs.contains(&name) {
                complaints.push(format!("{}: {name}", path.display()));
            }
        }
    }
    complain("test programs that do not exist", &complaints);
}

/// Does the documentation in this file, or in a page that it includes, have a block of Rust?
fn has_example(source: &Path) -> bool {
    let text = fs::read_to_string(source).unwrap();
    let included = text.split("doc = include_str!(\"").skip(1).filter_map(|rest| rest.split('"').next());
    let pages: String = included.map(|page| fs::read_to_string(source.with_file_name(page)).unwrap()).collect();
    let comments = text.lines().map(str::trim).filter_map(|line| line.strip_prefix("//!").or(line.strip_prefix("///")));
    let fences = comments.chain(pages.lines()).filter_map(|line| line.trim().strip_prefix("```"));
    let is_rust =
        |tags: &str| tags.split(',').any(|tag| ["", "rust", "no_run", "should_panic", "compile_fail"].contains(&tag));
    fences.step_by(2).any(is_rust)
}

fn targets() -> Vec<Target> {
    packages().into_iter().flat_map(|package| package.targets).collect()
}

fn packages() -> Vec<Package> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--no-deps", "--offline", "--format-version=1"]).current_dir(workspace());
    let output = cargo.output_in_time().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Metadata = serde_json::from_slice(&output.stdout).unwrap();
    metadata.packages
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
    src_path: PathBuf,
    test: bool,
    doctest: bool,
    #[serde(default, rename = "required-features")]
    features: Vec<String>,
}
