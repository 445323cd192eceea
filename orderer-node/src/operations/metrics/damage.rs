//! Metrics of damage on this node's disk.

use std::collections::BTreeMap;

use super::families::{Families, Sample};
use crate::operations::snapshot::Snapshot;
use crate::status::{DiskDamage, short};

pub(super) fn render(families: &mut Families, snapshot: &Snapshot) {
    let report = &snapshot.node.client_side;
    let found = &snapshot.node.damage;

    // Give every channel a sample before any damage occurs, so that Prometheus sees the first repair as an increase.
    let mut ledgers: BTreeMap<String, DiskDamage> =
        snapshot.channels.iter().map(|channel| (channel.id.to_string(), DiskDamage::default())).collect();
    for channel in &report.channels {
        ledgers.entry(channel.id.clone()).or_default().damage.clone_from(&channel.damage);
    }
    ledgers.extend(found.iter().filter_map(|it| Some((it.channel.clone()?, it.clone()))));
    let each = |sample: fn(&DiskDamage) -> Sample| ledgers.iter().map(move |(id, it)| sample(it).label("channel", id));
    families.gauge(
        "ordering_ledger_damaged",
        "1 while the ledger has damage that is not repaired.",
        each(|it| Sample::holds(it.damage.is_some())),
    );
    families.counter(
        "ordering_ledger_repairs",
        "Changed bits that were set back, and block files that were made whole.",
        each(|it| Sample::new(it.repairs)),
    );

    let mut groups: BTreeMap<&str, bool> =
        snapshot.node.groups.iter().map(|it| (short(&it.ordering.group), false)).collect();
    groups.extend(found.iter().filter_map(|it| Some((it.group.as_deref()?, true))));
    families.gauge(
        "ordering_journal_damaged",
        "1 while a damaged journal or checkpoint is not replaced.",
        groups.iter().map(|(group, is_damaged)| Sample::holds(*is_damaged).label("group", group)),
    );
}
