//! What is damaged on this node's disk, and what has been repaired since it started.

use std::sync::Arc;

use block_store::ledger::DamageReport;
use fabric_proto::ChannelId;
use serde::{Deserialize, Serialize};

use crate::channel_table::ChannelView;
use crate::channel_table::entry::Entry;
use crate::groups::hosting::HostedGroup;
use crate::ledgers::Ledgers;

/// A ledger or a group with damage or repairs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DiskDamage {
    /// Set if the entry is about a ledger.
    pub channel: Option<String>,
    /// Set if the entry is about a journal or a checkpoint: the first digits of the group's id.
    pub group: Option<String>,
    /// `None` once the damage is repaired.
    pub damage: Option<String>,
    pub blocks_lost: u64,
    pub repairs: u64,
}

impl DiskDamage {
    /// The section of the status report. It is absent while it is empty.
    pub(crate) const SECTION: &str = "damage";

    /// The ledgers with damage or repairs, whatever this node's role in their channels is.
    pub(super) fn of_ledgers(table: &ChannelView, ledgers: &Ledgers) -> impl Iterator<Item = Self> + use<> {
        let too_damaged = ledgers.open_ledgers.too_damaged().clone();
        let unopened = |id: &ChannelId, entry: &Entry| match entry {
            Entry::Failed { why, .. } if too_damaged.contains(id) => {
                Some(DamageReport { damage: Some(why.clone()), ..DamageReport::default() })
            }
            _ => None,
        };
        // Copy the channel table and the list of ledgers first. Asking a ledger may wait for its disk, and their locks
        // must not be held meanwhile.
        let entries: Vec<_> = table.entries().iter().map(|(id, entry)| (id.clone(), unopened(id, entry))).collect();
        let open = ledgers.open_ledgers.all().clone();
        entries.into_iter().filter_map(move |(id, unopened)| {
            let DamageReport { damage, lost, repairs, .. } = open.get(&id).map(|it| it.damage_report()).or(unopened)?;
            let found = Self { channel: Some(id.to_string()), group: None, damage, blocks_lost: lost, repairs };
            (found.damage.is_some() || repairs > 0).then_some(found)
        })
    }

    /// The groups with a damaged journal or checkpoint.
    pub(super) fn of_groups(groups: &[Arc<HostedGroup>]) -> impl Iterator<Item = Self> {
        groups.iter().filter_map(|hosted| {
            let replica = &hosted.group.replica;
            let is_silent = replica.status.borrow().is_silent;
            let damage = replica.damage.unrepaired(is_silent, &replica.checkpoints.instances())?;
            Some(Self { group: Some(hosted.id().to_string()), damage: Some(damage), ..Self::default() })
        })
    }

    /// A line for the operator.
    pub(super) fn describe(&self) -> String {
        let subject = match (&self.channel, &self.group) {
            (Some(channel), _) => format!("channel {channel}"),
            (None, group) => format!("group {}", group.as_deref().unwrap_or_default()),
        };
        match &self.damage {
            Some(damage) => format!("{subject}: DAMAGED: {damage}"),
            None => format!("{subject}: its ledger was repaired in {} places; check the disk", self.repairs),
        }
    }
}
