//! Reads the keys out of the tables of `docs/configuration.md`, for the tests of each reader.

use std::collections::BTreeSet;

/// The keys in one column of the table under a heading. A cell that does not begin with a key is a remark.
pub(super) fn documented_keys(heading: &str, column: usize) -> BTreeSet<String> {
    let page = include_str!("../../../docs/configuration.md");
    let section = page.lines().skip_while(|line| *line != heading).skip(1).take_while(|line| !line.starts_with('#'));
    let rows = section.filter_map(|line| line.strip_prefix('|')).skip(2);
    let cells = rows.filter_map(|row| row.split('|').nth(column)).map(str::trim);
    let lists = cells.filter(|cell| cell.starts_with('`') && cell.ends_with('`'));
    lists.flat_map(|cell| cell.split(", ")).map(|key| key.trim_matches('`').to_owned()).collect()
}

/// Fails with the keys that only one side has.
pub(super) fn assert_same_keys(known: &BTreeSet<String>, documented: &BTreeSet<String>) {
    let missing: Vec<_> = known.difference(documented).collect();
    let unknown: Vec<_> = documented.difference(known).collect();
    assert!(missing.is_empty(), "docs/configuration.md lacks {missing:?}");
    assert!(unknown.is_empty(), "docs/configuration.md has keys that the reader does not: {unknown:?}");
}
