//! What the manual explains to the operator exists in the product.

use std::path::Path;

use super::tree;

/// The rows of the tables in a section, each as its cells.
fn rows(page: &str, heading: &str) -> Vec<Vec<String>> {
    let manual = std::fs::read_to_string(tree().join("docs").join(page)).unwrap();
    let text = manual.split(&format!("\n{heading}\n")).nth(1).unwrap_or_else(|| panic!("{page} has no {heading}"));
    let marks = heading.split(' ').next().unwrap();
    let text = text.split(&format!("\n{marks} ")).next().unwrap();
    // Each table begins with the names of its columns and a line of dashes.
    let tables = text.split("\n\n").map(str::trim).filter(|paragraph| paragraph.starts_with('|'));
    let lines = tables.flat_map(|table| table.lines().skip(2));
    lines.map(|line| line.trim_matches(['|', ' ']).split(" | ").map(str::to_owned).collect()).collect()
}

/// What stands between backquotes.
fn quoted(cell: &str) -> Vec<String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// The sources of the programs without their tests, with every run of white space as one space.
fn sources() -> String {
    let mut text = String::new();
    for folder in [
        "orderer-node/src",
        "frontend-shim/src",
        "frontend-shim/client/src",
        "replica-host/src",
        "block-store/src",
        "channel-life/src",
    ] {
        collect(&tree().join(folder), &mut text);
    }
    // A text that goes on in the next line ends with a backslash in this one.
    text.replace("\\\n", " ").split_whitespace().collect::<Vec<_>>().join(" ")
}

fn collect(folder: &Path, text: &mut String) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let is_test = path.file_stem().is_some_and(|name| name == "tests");
        if path.is_dir() && !is_test {
            collect(&path, text);
        } else if path.extension().is_some_and(|ending| ending == "rs") && !is_test {
            text.push_str(&std::fs::read_to_string(path).unwrap());
        }
    }
}

#[test]
fn every_log_line_that_is_explained_is_written_somewhere() {
    let (sources, rows) = (sources(), rows("troubleshooting.md", "## Log messages"));
    assert!(rows.len() > 15, "{}", rows.len());
    for row in rows {
        assert!(["info", "warn", "error"].contains(&row[0].as_str()) && row.len() == 3, "{row:?}");
        let lines = quoted(&row[1]);
        assert!(!lines.is_empty(), "{row:?}");
        for line in lines {
            assert!(sources.contains(&line), "no program says {line:?}");
        }
    }
}

#[test]
fn every_refusal_that_is_explained_is_given_somewhere() {
    let (sources, rows) = (sources(), rows("troubleshooting.md", "### Clients get SERVICE_UNAVAILABLE"));
    assert!(rows.len() > 5, "{rows:?}");
    for text in rows.iter().flat_map(|row| quoted(&row[0])) {
        assert!(sources.contains(&text), "no program answers {text:?}");
    }
}

/// Whoever runs a node looks for these words when something has gone wrong.
#[test]
fn the_folders_that_are_named_are_those_of_a_data_folder() {
    let sources = sources();
    let rows = rows("backup-and-recovery.md", "## The data folder");
    assert!(rows.len() > 10, "{rows:?}");
    for row in rows {
        for path in quoted(&row[0]).iter().filter(|path| path.contains('/')) {
            let parts = path.trim_end_matches('/').split('/').filter(|part| !part.contains(['<', '*']));
            for part in parts {
                assert!(sources.contains(&format!("\"{part}\"")), "{part} of {path}");
            }
        }
    }
}
