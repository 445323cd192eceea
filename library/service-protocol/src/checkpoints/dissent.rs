//! Decides whether so many members contradict a quorum's checkpoint that the group has two histories.

use std::collections::BTreeMap;

use mod_smart::{InstanceId, ReplicaId, View};

/// Tracks which members have signed a state other than the quorum's since the last stable checkpoint. If more than `f`
/// have, the group has two histories, and no quorum may ever sign the state that would show this member its divergence
/// and so make it stop.
#[derive(Debug)]
pub struct DivergenceTracker {
    stable: Option<InstanceId>,
    /// Each member's count of divergences at the time when the stable checkpoint was first seen. Only later divergences
    /// count, because members that fail and are repaired one after another must not add up.
    before: Divergences,
}

/// For each member, how often this replica has found its state to differ from the quorum's, since the replica started.
pub type Divergences = BTreeMap<ReplicaId, u64>;

impl DivergenceTracker {
    /// A tracker for a replica that starts with this stable checkpoint.
    #[must_use]
    pub const fn new(stable: Option<InstanceId>) -> Self {
        Self { stable, before: Divergences::new() }
    }

    /// Whether a correct member has diverged since the last stable checkpoint. The first call with a later `stable`
    /// discards all reports so far, so call this method often.
    pub fn has_two_histories(&mut self, view: &View, stable: Option<InstanceId>, reports: &Divergences) -> bool {
        if self.stable < stable {
            *self = Self { stable, before: reports.clone() };
        }
        let recent = reports.iter().filter(|(replica, count)| self.before.get(*replica) < Some(*count));
        view.is_any_correct(recent.map(|(replica, _)| *replica).collect())
    }
}
