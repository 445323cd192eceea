//! What is damaged on this node's disk, and what has been repaired since it started.

use serde::{Deserialize, Serialize};

use crate::channels::registrar::Registrar;

/// A ledger or a group with damage or repairs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DiskDamage {
    /// Of a ledger.
    pub channel: Option<String>,
    /// Of a journal or a checkpoint, by the first digits of its id.
    pub group: Option<String>,
    /// `None` once it is repaired.
    pub damage: Option<String>,
    pub blocks_lost: u64,
    pub repairs: u64,
}

impl DiskDamage {
    /// The section of the status report. It is absent while it is empty.
    pub(crate) const SECTION: &str = "damage";

    pub(super) fn all_of(registrar: &Registrar) -> Vec<Self> {
        let ledgers = registrar.damage().into_iter().map(|(id, report)| Self {
            channel: Some(id.to_string()),
            group: None,
            damage: report.damage,
            blocks_lost: report.lost,
            repairs: report.repairs,
        });
        let groups = registrar.hosting().list().into_iter().map(|hosted| {
            let replica = &hosted.group.replica;
            let is_silent = replica.status.borrow().is_silent;
            let damage = replica.damage.unrepaired(is_silent, &replica.checkpoints.instances());
            Self { group: Some(hosted.id().to_string()), damage, ..Self::default() }
        });
        ledgers.chain(groups).filter(|it| it.damage.is_some() || it.repairs > 0).collect()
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
