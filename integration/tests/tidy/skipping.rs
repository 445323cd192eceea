//! No test skips itself unseen.

use std::fs;
use std::process::Command;

use integration::binary::workspace;
use skips::deadline::InTime as _;

use crate::{complain, files};

/// The test runs itself under the harness, which swallows the output of a test that passes.
#[test]
fn a_skip_is_a_line_of_its_own_and_fails_where_skips_are_forbidden() {
    match std::env::var("SKIP_AS").as_deref() {
        Ok("missing") => return skips::missing("two\nlines"),
        Ok(_) => return skips::excused("two\nlines"),
        Err(_) => {}
    }
    let name = "skipping::a_skip_is_a_line_of_its_own_and_fails_where_skips_are_forbidden";
    for (kind, no_skips, passes) in
        [("missing", "", true), ("missing", "0", true), ("missing", "1", false), ("excused", "1", true)]
    {
        let mut shell = Command::new("sh");
        shell.args(["-c", "\"$0\" --test-threads=1 --exact $1 2>&1"]).arg(std::env::current_exe().unwrap()).arg(name);
        let output = shell.env("SKIP_AS", kind).env("NO_SKIPS", no_skips).output_in_time().unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        let is_seen = said.lines().any(|line| line == "skipped: two lines");
        assert_eq!((output.status.success(), is_seen), (passes, passes), "{kind}, {no_skips:?}: {said}");
    }
}

#[test]
fn no_test_prints_a_skip_by_itself() {
    let mut complaints = Vec::new();
    for path in files(".rs").into_iter().filter(|path| !path.ends_with("tidy/skipping.rs")) {
        let text = fs::read_to_string(&path).unwrap();
        let is_test = path.iter().any(|part| part == "tests" || part == "tests.rs");
        let tests = if is_test { &text } else { text.split_once("#[cfg(test)]").unwrap_or_default().1 };
        if tests.to_lowercase().contains("println!(\"skip") {
            complaints.push(path.display().to_string());
        }
    }
    complain("these should call the crate `skips`", &complaints);
}

/// `.ci/long` finds these tests by the attribute and by the function on the next line.
#[test]
fn a_test_that_the_gate_leaves_out_names_the_part_of_the_long_tier_that_runs_it() {
    let long = fs::read_to_string(workspace().join(".ci/long")).unwrap();
    let mut complaints = Vec::new();
    for path in files(".rs") {
        let text = fs::read_to_string(&path).unwrap();
        let lines = || text.lines().map(str::trim);
        for (line, next) in lines().zip(lines().skip(1)).filter(|(line, _)| line.starts_with("#[ignore")) {
            let is_run = match line.split('"').nth(1).and_then(|reason| reason.split_once(": ")) {
                // This part runs the same scenarios through the simulator's program, which is optimised.
                Some(("long tier", "seeds")) => path.ends_with("sim/scenarios.rs"),
                Some(("long tier", part)) => long.contains(&format!("marked {part} ")) && next.contains("fn "),
                Some(("not a test", _)) => true,
                _ => false,
            };
            if !is_run {
                complaints.push(format!("{}: {line}", path.display()));
            }
        }
    }
    complain("nothing runs these tests", &complaints);
}
