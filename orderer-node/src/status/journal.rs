//! What the journal of a group has done since the node started.

use serde::Serialize;

use crate::groups::group::GroupHandle;

/// The counters of one group's journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct JournalReport {
    /// Commits that wrote something.
    pub commits: u64,
    /// How often the journal was synced to the disk.
    pub syncs: u64,
    /// The records written to the journal.
    pub records: u64,
    /// The bytes written to the journal, including the framing of records.
    pub bytes: u64,
    /// How long the last sync took, in microseconds.
    pub sync_last_us: u128,
    /// How long all syncs took together, in microseconds.
    pub sync_total_us: u128,
    /// How often damage was found while journal records or checkpoints were read for other replicas.
    pub damage: u64,
    #[serde(rename = "damage_last")]
    pub last_damage_message: Option<String>,
}

impl JournalReport {
    pub(super) fn of(group: &GroupHandle) -> Self {
        let figures = group.replica.disk.read();
        let (damage, last_damage_message) = group.replica.damage.read();
        Self {
            commits: figures.commits,
            syncs: figures.syncs,
            records: figures.records,
            bytes: figures.bytes,
            sync_last_us: figures.sync_last.as_micros(),
            sync_total_us: figures.sync_total.as_micros(),
            damage,
            last_damage_message,
        }
    }
}
