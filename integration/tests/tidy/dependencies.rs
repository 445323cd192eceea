//! Checks the dependencies against `deny.toml`: licences, banned crates, sources.
//!
//! `cargo deny check licenses bans sources` checks the same with more detail, but takes minutes to compile.

use std::collections::BTreeSet;
use std::process::Command;

use serde::Deserialize;
use skips::deadline::InTime as _;
use spdx::{Expression, Licensee, ParseMode};

#[test]
fn every_dependency_may_be_there() {
    let rules: Rules = toml::from_str(include_str!("../../../deny.toml")).unwrap();
    let allowed: Vec<Licensee> = rules.licenses.allow.iter().map(|text| Licensee::parse(text).unwrap()).collect();
    let packages = packages();
    assert!(packages.len() > 100, "{} packages only", packages.len());
    let objections: Vec<String> = packages
        .iter()
        .filter_map(|package| Some(format!("{}: {}", package.name, objection(package, &rules, &allowed)?)))
        .collect();
    assert!(objections.is_empty(), "{}", objections.join("\n"));
}

#[test]
fn what_may_not_be_there_is_named() {
    let rules: Rules = toml::from_str(include_str!("../../../deny.toml")).unwrap();
    let allowed = [Licensee::parse("MIT").unwrap()];
    let of = |line: &str| objection(&Package::parse(line), &rules, &allowed);
    assert_eq!(of("good v1.0.0|GPL-3.0-only OR MIT"), None);
    assert_eq!(of("old v0.1.0 (proc-macro)|MIT/Apache-2.0 (*)"), None);
    assert_eq!(of("ours v0.1.0 (/src/ours)|MIT"), None);
    assert!(of("strict v1.0.0|GPL-3.0-only AND MIT").is_some());
    assert!(of("silent v1.0.0|").is_some());
    assert!(of("openssl v1.0.0|MIT").is_some());
    assert!(of("elsewhere v1.0.0 (https://example.org/elsewhere#1234)|MIT").is_some());
}

/// What is wrong with a package, if anything is.
fn objection(package: &Package, rules: &Rules, allowed: &[Licensee]) -> Option<String> {
    if rules.bans.deny.iter().any(|banned| banned.name == package.name) {
        return Some("it is banned".to_owned());
    }
    if let Some(source) = &package.source {
        return Some(format!("it comes from {source}"));
    }
    let clarified = rules.licenses.clarify.iter().find(|it| it.name == package.name && package.license.is_empty());
    let license = clarified.map_or(&package.license, |it| &it.expression);
    match Expression::parse_mode(license, ParseMode::LAX) {
        Ok(terms) if terms.evaluate(|term| allowed.iter().any(|one| one.satisfies(term))) => None,
        Ok(_) => Some(format!("its licence, {license}, is not allowed")),
        Err(error) => Some(format!("its licence cannot be read: {error}")),
    }
}

/// All that is compiled for this platform, with the features that are on.
fn packages() -> Vec<Package> {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let line = ["tree", "--workspace", "--locked", "--offline", "--prefix", "none", "--format", "{p}|{l}"];
    let output = Command::new(env!("CARGO")).args(line).current_dir(root).output_in_time().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let lines: BTreeSet<&str> =
        std::str::from_utf8(&output.stdout).unwrap().lines().filter(|line| !line.is_empty()).collect();
    lines.into_iter().map(Package::parse).collect()
}

/// A crate; where it comes from, if that is neither crates.io nor this workspace.
#[derive(Debug)]
struct Package {
    name: String,
    license: String,
    source: Option<String>,
}

impl Package {
    /// From a line as `name v1.2.3 (source)|licence`. A source that begins with a slash is a folder.
    fn parse(line: &str) -> Self {
        let (package, license) = line.split_once('|').unwrap();
        let name = package.split(' ').next().unwrap().to_owned();
        let notes = package.split(" (").skip(1).map(|note| note.trim_end_matches(')'));
        let source = notes.into_iter().find(|note| *note != "proc-macro" && !note.starts_with('/')).map(str::to_owned);
        Self { name, license: license.trim_end_matches(" (*)").to_owned(), source }
    }
}

#[derive(Debug, Deserialize)]
struct Rules {
    licenses: Licenses,
    bans: Bans,
}

#[derive(Debug, Deserialize)]
struct Licenses {
    allow: Vec<String>,
    clarify: Vec<Clarified>,
}

/// A crate that names only the file of its licence.
#[derive(Debug, Deserialize)]
struct Clarified {
    #[serde(rename = "crate")]
    name: String,
    expression: String,
}

#[derive(Debug, Deserialize)]
struct Bans {
    deny: Vec<Banned>,
}

#[derive(Debug, Deserialize)]
struct Banned {
    #[serde(rename = "crate")]
    name: String,
}
