//! A test that requires some words to be absent passes for ever once the programs word the thing differently.

use std::fs;
use std::path::Path;

use integration::binary::workspace;

use crate::{PRODUCT, complain, files};

#[test]
fn the_programs_can_say_what_tests_require_them_not_to_say() {
    let (mut wording, mut absent) = (String::new(), Vec::<(String, String)>::new());
    for path in files(".rs") {
        let (path, text) = (path.strip_prefix(workspace()).unwrap(), fs::read_to_string(&path).unwrap());
        if is_of_programs(path) {
            wording += &code_of(&text);
        } else if path.starts_with("integration/tests") && !path.starts_with("integration/tests/tidy") {
            absent.extend(watched_words(&text).into_iter().map(|words| (path.display().to_string(), words.to_owned())));
        }
    }
    assert!(absent.len() > 30, "only {} were understood", absent.len());
    absent.retain(|(_, words)| !wording.contains(words.as_str()) && !PUT_TOGETHER.contains(&words.as_str()));
    complain(
        "no program has these words: use its present ones, or list them in PUT_TOGETHER",
        &absent.iter().map(|(path, words)| format!("{path}: {words}")).collect::<Vec<_>>(),
    );
}

#[test]
fn absent_words_are_found_in_assertions_and_lists_and_not_excused_by_comments() {
    let test = r#"assert!(log.contains("a") && !it.said(1).contains("b"));
        assert!(!log.contains("c"), "d");
        const NEVER_SAID: [&str; 2] = ["e", "f"];
        const OTHER: [&str; 1] = ["g"];"#;
    assert_eq!(watched_words(test), ["b", "c", "e", "f"]);
    assert_eq!(code_of("// a\nwarn!(\"b \\\n    c\");\nmod tests {\nd"), "warn!(\"b c\");");
}

/// The literals in `!text.contains("…")`, and those of a list whose name ends with `_SAID`.
fn watched_words(test: &str) -> Vec<&str> {
    let mut found = Vec::new();
    for (at, call) in test.match_indices(".contains(\"") {
        let before = test[..at].trim_end_matches(|it: char| it.is_alphanumeric() || "_.()&".contains(it));
        // A parenthesis behind the mark is that of a macro.
        if before.ends_with('!') && !test[before.len()..].starts_with('(') {
            found.extend(test[at + call.len()..].split('"').next());
        }
    }
    for list in test.split("_SAID: ").skip(1).filter_map(|rest| rest.split("];").next()) {
        found.extend(list.split('"').skip(1).step_by(2));
    }
    found
}

/// The tests of real nodes run neither steeldb nor the library.
fn is_of_programs(path: &Path) -> bool {
    let others = ["service-protocol", "replicated-service", "steeldb"];
    let is_test = path.iter().any(|part| part == "tests" || part == "tests.rs");
    !is_test && PRODUCT.iter().any(|member| path.starts_with(member) && !others.contains(member))
}

/// Without comments and tests, and with each literal on one line.
fn code_of(source: &str) -> String {
    let lines = source.split("\nmod tests {").next().unwrap().lines().map(str::trim_start);
    lines.filter(|line| !line.starts_with("//")).collect::<Vec<_>>().join("\n").replace("\\\n", "")
}

/// Words that stand in no source, because a program makes them of several parts or has them from the test.
const PUT_TOGETHER: [&str; 4] = [" ERRO ", "a:7050", "apart: WARNING: signing", "\\nforged"];
