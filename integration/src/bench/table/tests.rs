//! Tests of the table of targets, and helpers that other tests of `bench` share.

use super::*;

pub(in super::super) fn row(name: &str, unit: Unit, goal: Option<Goal>, values: &[f64]) -> Row {
    Row {
        name: name.to_owned(),
        what: "something".to_owned(),
        unit,
        goal,
        values: values.to_owned(),
        spread: Spread::of(values),
        conditions: Conditions {
            orderer: "ours".to_owned(),
            nodes: 4,
            envelope: "signed, 200 B payload".to_owned(),
            block_envelopes_max: 100,
            block_timeout_ms: 500,
            verification: "by the frontend".to_owned(),
            durability: "synced".to_owned(),
            instances_open_max: Some(1),
            level: None,
            channels: None,
            frontends: "1 process".to_owned(),
            receivers: "1 Deliver stream".to_owned(),
            pace: "closed loop".to_owned(),
        },
        circumstances: Circumstances::default(),
        failures: Vec::new(),
    }
}

#[test]
fn the_median_is_what_is_promised() {
    let goal = Some(Goal::AtMost(5.0));
    assert_eq!(row("a", Unit::CpuUsPerEnvelope, goal, &[4.0, 5.0, 9.0]).is_met(), Some(true));
    assert_eq!(row("a", Unit::CpuUsPerEnvelope, goal, &[4.0, 5.1, 9.0]).is_met(), Some(false));
    assert_eq!(row("a", Unit::EnvelopesPerS, Some(Goal::AtLeast(70.0)), &[69.9]).is_met(), Some(false));
    assert_eq!(row("a", Unit::EnvelopesPerS, Some(Goal::AtLeast(70.0)), &[70.0]).is_met(), Some(true));
    assert_eq!(row("a", Unit::EnvelopesPerS, None, &[1.0]).is_met(), None);
    assert_eq!(row("a", Unit::EnvelopesPerS, goal, &[]).is_met(), Some(false), "no figure keeps no promise");
}

#[test]
fn a_table_is_met_if_all_its_rows_are() {
    let mut table = TargetsTable::empty();
    assert!(table.is_met());
    table.rows.push(row("a", Unit::Milliseconds, Some(Goal::AtMost(4.0)), &[3.0]));
    table.rows.push(row("b", Unit::Milliseconds, None, &[300.0]));
    assert!(table.is_met());
    table.rows[1].failures.push("an envelope was lost".to_owned());
    assert!(!table.is_met());
}
