//! Decides whether so many members contradict a quorum's checkpoint that the group has two histories.

use std::collections::BTreeMap;

use mod_smart::{InstanceId, ReplicaId, View};

/// Who has signed another state than a quorum since the last stable checkpoint. If those are more than `f`, the group
/// has two histories, and no quorum may ever sign the state that would stop this member.
#[derive(Debug)]
pub struct Dissent {
    stable: Option<InstanceId>,
    /// The reports until that checkpoint was seen. Members that fail and are mended in turn must not add up.
    before: Divergences,
}

/// How often a replica has found each member with another state than a quorum, since it started.
pub type Divergences = BTreeMap<ReplicaId, u64>;

impl Dissent {
    /// For a replica that starts with this stable checkpoint.
    #[must_use]
    pub const fn new(stable: Option<InstanceId>) -> Self {
        Self { stable, before: Divergences::new() }
    }

    /// Whether a correct member is among them. The first call with a later `stable` forgives all reports so far, so
    /// call this often.
    pub fn has_two_histories(&mut self, view: &View, stable: Option<InstanceId>, reports: &Divergences) -> bool {
        if self.stable < stable {
            *self = Self { stable, before: reports.clone() };
        }
        let recent = reports.iter().filter(|(replica, count)| self.before.get(*replica) < Some(*count));
        view.is_any_correct(recent.map(|(replica, _)| *replica).collect())
    }
}
