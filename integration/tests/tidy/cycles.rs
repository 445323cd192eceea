//! Checks that the imports within a crate form no cycle.
//!
//! The rule holds for each module with submodules. Its parts are its own file and each submodule, with everything below
//! that submodule. These parts must not import each other in a cycle. So a submodule may use its parent's items, or the
//! parent the submodule's, but not both. A `mod` line is no import, and neither is anything in tests or comments.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;

use crate::{complain, files, module_of};

/// A crate's folder, followed by the segments of a module path.
type Module = Vec<String>;

/// Each pair is an importer and what it imports.
type Imports<T> = BTreeSet<(T, T)>;

#[test]
fn imports_form_no_cycle() {
    let sources = files(".rs").into_iter().filter_map(|it| Some((module_of(&it)?, fs::read_to_string(&it).unwrap())));
    let imports = imports_in(&sources.collect());
    assert!(imports.len() > 500, "only {} imports were understood", imports.len());
    complain("import cycles", &cycles(&between_parts(&imports)));
}

#[test]
fn cycles_of_any_length_are_seen() {
    let of = |imports: &str| cycles(&imports.split(' ').map(|it| (it[..1].to_owned(), it[1..].to_owned())).collect());
    assert_eq!(of("ab ac bd cd"), [""; 0]);
    assert_eq!(of("ab ba"), ["a -> b -> a"]);
    assert_eq!(of("ab bc cd de eb ef fg gf"), ["b -> c -> d -> e -> b", "f -> g -> f"]);
}

#[test]
fn a_cycle_between_a_parent_and_its_child_is_seen_however_it_is_written() {
    for parent in ["use self::b::B;", "pub use b::{B, C};", "fn f() { b::f() }", "use crate::a::b as c;"] {
        for child in ["use super::A;", "use super::*;", "use crate::{a::{A, Z}, z};", "fn f() {\n    use super::A;\n}"]
        {
            let found = cycles_in(&[("a", parent), ("a::b", child)]);
            assert_eq!(found, ["x::a (its own file) -> x::a::b -> x::a (its own file)"], "{parent} {child}");
        }
    }
}

#[test]
fn a_cycle_between_folders_is_seen_although_their_files_form_none() {
    let sources = [("a", ""), ("a::b", "use crate::c::C;"), ("c", ""), ("c::d", "fn f() { crate::a::f() }")];
    assert_eq!(cycles_in(&sources), ["x::a -> x::c -> x::a"]);
}

#[test]
fn declarations_comments_visibilities_and_tests_import_nothing() {
    assert_eq!(cycles_in(&[("a", "mod b;"), ("a::b", "use super::A;")]), [""; 0]);
    for child in ["/// [`super::A`]", "pub(in crate::a) struct B;", "#[cfg(test)]\nmod tests {\n    use crate::a::A;"] {
        assert_eq!(cycles_in(&[("a", "use self::b::B;"), ("a::b", child)]), [""; 0], "{child}");
    }
}

/// The cycles in a crate `x` that has these modules, each with its text.
fn cycles_in(sources: &[(&str, &str)]) -> Vec<String> {
    let module = |path: &str| format!("x::{path}").split("::").map(str::to_owned).collect::<Module>();
    let sources = sources.iter().map(|(path, text)| (module(path), (*text).to_owned())).collect();
    cycles(&between_parts(&imports_in(&sources)))
}

/// Which modules name items of which other modules of their crate.
fn imports_in(sources: &BTreeMap<Module, String>) -> Imports<Module> {
    let mut imports = BTreeSet::new();
    for (module, text) in sources {
        for path in paths_in(text) {
            let mut imported = module.clone();
            for segment in path.split("::") {
                match segment {
                    "crate" => imported.truncate(1),
                    "super" => drop(imported.pop()),
                    "self" => {}
                    name => imported.push(name.to_owned()),
                }
            }
            while !sources.contains_key(&imported) && imported.pop().is_some() {}
            if !imported.is_empty() && imported != *module {
                imports.insert((module.clone(), imported));
            }
        }
    }
    imports
}

/// The paths of several segments in a file's code. Lists such as `a::{b, c::{d, e}}` are expanded.
fn paths_in(text: &str) -> Vec<String> {
    let lines = text.split("mod tests {").next().unwrap().lines().filter(|line| !line.trim_start().starts_with("//"));
    let code = lines.collect::<Vec<_>>().join("\n").replace("pub(in ", "pub(in_");
    let is_in_path = |it: char| it.is_alphanumeric() || "_:*".contains(it);
    let (mut paths, mut prefixes) = (Vec::new(), Vec::<String>::new());
    for piece in code.split_inclusive(|it| !is_in_path(it)) {
        let word = piece.trim_end_matches(|it| !is_in_path(it));
        let path = format!("{}{word}", prefixes.last().map_or("", String::as_str));
        if piece.ends_with("::{") {
            prefixes.push(path);
            continue;
        }
        if !word.is_empty() && path.contains("::") {
            paths.push(path);
        }
        if piece.ends_with('}') {
            prefixes.pop();
        }
    }
    paths
}

/// Attributes each import to two parts of the innermost module that contains both of its ends.
fn between_parts(imports: &Imports<Module>) -> Imports<String> {
    let mut between = BTreeSet::new();
    for (importer, imported) in imports {
        let shared = importer.iter().zip(imported).take_while(|(one, other)| one == other).count();
        let part = |module: &Module| match module.get(..=shared) {
            Some(submodule) => submodule.join("::"),
            None => format!("{} (its own file)", module.join("::")),
        };
        between.insert((part(importer), part(imported)));
    }
    between
}

/// The shortest cycle from each module that is on one, if that module is the cycle's first by name.
fn cycles(imports: &Imports<String>) -> Vec<String> {
    let mut imported_by: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (module, imported) in imports {
        imported_by.entry(module).or_default().push(imported);
    }
    let cycle_from = |first: &str| {
        let (mut seen, mut paths) = (BTreeSet::new(), VecDeque::from([(first, first.to_owned())]));
        while let Some((last, path)) = paths.pop_front() {
            for &next in imported_by.get(last).into_iter().flatten() {
                if next == first {
                    return Some(format!("{path} -> {next}"));
                }
                if next > first && seen.insert(next) {
                    paths.push_back((next, format!("{path} -> {next}")));
                }
            }
        }
        None
    };
    imported_by.keys().filter_map(|first| cycle_from(first)).collect()
}
