//! Tests of the page of `bench targets`, and helpers that other tests of `bench` share.

use super::super::table::tests::row;
use super::super::table::{Goal, Unit};
use super::*;

pub(crate) fn assert_says(page: &str, parts: &[&str]) {
    for part in parts {
        assert!(page.contains(part), "{part} is not on the page");
    }
}

#[test]
fn a_page_of_targets_has_goals_conditions_and_what_failed() {
    let mut table = TargetsTable::empty();
    table.rows.push(row("idle", Unit::Milliseconds, Some(Goal::AtMost(4.0)), &[3.0, 5.0, 3.5]));
    table.rows.push(row("cost", Unit::CpuUsPerEnvelope, Some(Goal::AtMost(5.0)), &[9.0]));
    table.rows[1].failures.push("an envelope was lost".to_owned());
    table.skipped.push("etcdraft: no programs".to_owned());
    let page = targets(&table);
    assert_says(&page, &["idle", "3.50", "&lt;= 4", "met", "n = 4", "an envelope was lost", "no programs", "flagged"]);
}
