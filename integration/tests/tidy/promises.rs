//! Each "cannot" of the security page names the test that shows it.

use std::collections::BTreeSet;
use std::fs;

use integration::binary::workspace;

use crate::{complain, files, prose};

#[test]
fn every_cannot_of_the_security_page_names_a_test_that_exists() {
    let sources = files(".rs").into_iter().map(|path| fs::read_to_string(path).unwrap());
    let tests: BTreeSet<String> = sources.flat_map(|source| tests_in(&source)).collect();
    let page = fs::read_to_string(workspace().join("docs/security.md")).unwrap();
    assert!(promises(&page).len() >= 10, "only these were understood: {:?}", promises(&page));
    complain("in docs/security.md, name a test in backticks beside each claim", &flaws(&page, &tests));
}

#[test]
fn a_promise_without_a_test_or_with_an_unknown_one_is_found() {
    let source =
        "#[test]\nfn it_is_shown() {}\nfn is_a_helper() {}\n#[tokio::test]\n#[inline]\nasync fn it_holds_too() {}";
    let tests: BTreeSet<String> = tests_in(source).into_iter().collect();
    let count = |page: &str| flaws(page, &tests).len();
    assert_eq!(count("A thief cannot\nread (`it_is_shown`, `it_holds_too`). See [why](#it-cannot-be)."), 0);
    assert_eq!(count("A thief cannot read. A reader can (`it_is_shown`)."), 1);
    assert_eq!(count("- A thief cannot read\n- A reader can (`it_is_shown`)"), 1);
    assert_eq!(count("**Cannot** be read (`it_is_shown`, `is_a_helper`)."), 1);
    assert_eq!(count("| who | can |\n|---|---|\n| a thief | ask, but cannot read |\n| a reader | `it_is_shown` |"), 1);
    let table = |rows: &str| count(&format!("| who | cannot | test |\n|---|---|---|\n{rows}\n\nText."));
    assert_eq!(table("| a thief | read | `it_is_shown` |"), 0);
    assert_eq!(table("| a thief | read | `it_is_shown` |\n| | write `Readers` | |"), 1);
    assert_eq!(table("| a thief | read; write | `it_is_shown` |"), 1);
}

/// A sentence that says "cannot", or a row of a table with a column of that name.
#[derive(Debug)]
struct Promise {
    text: String,
    /// A row makes one claim for each part of its cell between semicolons.
    claims: usize,
}

fn flaws(page: &str, tests: &BTreeSet<String>) -> Vec<String> {
    let flaw = |Promise { text, claims }: Promise| {
        let named: Vec<&str> = text.split('`').skip(1).step_by(2).filter(|code| is_test_name(code)).collect();
        match named.iter().find(|name| !tests.contains(**name)) {
            Some(unknown) => Some(format!("there is no test {unknown}")),
            None => (named.len() < claims).then(|| format!("a test is missing: {text}")),
        }
    };
    promises(page).into_iter().filter_map(flaw).collect()
}

fn promises(page: &str) -> Vec<Promise> {
    let (mut promises, mut running_text, mut column) = (Vec::new(), String::new(), None);
    for line in prose(page) {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        if !line.starts_with('|') {
            column = None;
            running_text.push(if line.is_empty() || line.starts_with(['-', '#']) { '\n' } else { ' ' });
            running_text += line;
        } else if let Some(at) = cells.iter().position(|cell| *cell == "cannot") {
            column = Some(at);
        } else if let Some(at) = column.filter(|_| !line.starts_with("|---")) {
            promises.push(Promise { text: line.to_owned(), claims: cells[at].split(';').count() });
        } else {
            running_text.extend(["\n", line, "\n"]);
        }
    }
    let sentences = running_text.lines().flat_map(|paragraph| paragraph.split(". ")).flat_map(|it| it.split(".** "));
    promises.extend(sentences.filter(|it| says_cannot(it)).map(|it| Promise { text: it.to_owned(), claims: 1 }));
    promises
}

/// The word does not count as a part of an anchor or of a test's name.
fn says_cannot(sentence: &str) -> bool {
    let mut words = sentence.split(|it: char| !it.is_alphanumeric() && !"-_".contains(it));
    words.any(|word| word.eq_ignore_ascii_case("cannot"))
}

/// Tests are named by sentences, and settings by fewer words.
fn is_test_name(code: &str) -> bool {
    code.matches('_').count() >= 2 && code.chars().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '_')
}

/// The functions that follow a test attribute.
fn tests_in(source: &str) -> Vec<String> {
    let (mut tests, mut is_test) = (Vec::new(), false);
    for line in source.lines().map(str::trim_start) {
        is_test |= line.starts_with("#[test]") || line.starts_with("#[tokio::test");
        if let Some(rest) = line.trim_start_matches("async ").strip_prefix("fn ")
            && std::mem::take(&mut is_test)
        {
            tests.extend(rest.split('(').next().map(str::to_owned));
        }
    }
    tests
}
