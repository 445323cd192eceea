//! Derives the settings in force for a given set of members.

use std::collections::BTreeSet;

use super::{FaultModel, GroupSettings, Misfit, Settled};
use crate::id::{GroupId, ReplicaId};
use crate::quorum::{REPLICAS_MAX, View, ViewError, Voters};

impl GroupSettings {
    /// The settings in force for the members with these ids, in ascending order. Weights that do not fit them are
    /// dropped, and so are leaders that are not members. The result depends only on the settings and the ids, so all
    /// members agree.
    #[must_use]
    pub fn settle(&self, ids: &[u32]) -> Settled {
        let misfit = self.misfit(ids);
        let mut in_force = Self { leaders: shortest_prefix(&self.leaders, ids), ..self.clone() };
        if misfit.is_some() {
            in_force.delta = 0;
            in_force.heavy = BTreeSet::new();
        }
        Settled { in_force, misfit }
    }

    /// The view of the members with these ids, which must be in ascending order. `self` must come from [`Self::settle`]
    /// for the same ids.
    ///
    /// # Errors
    /// There are no members or too many, or the weights do not fit them.
    pub fn view(&self, group: GroupId, ids: &[u32]) -> Result<View, ViewError> {
        let members = || (0..=u16::MAX).map(ReplicaId).zip(ids).take(REPLICAS_MAX);
        let heavy: Voters = members().filter(|(_, id)| self.heavy.contains(id)).map(|(replica, _)| replica).collect();
        let (n, faults, delta) = (ids.len(), self.weighted_faults(), self.delta);
        let view = match (self.fault_model, heavy.is_empty()) {
            (FaultModel::Byzantine, true) => View::flat(group, n),
            (FaultModel::Byzantine, false) => View::weighted(group, faults, delta, heavy),
            (FaultModel::Crash, true) => View::crash_only(group, n),
            (FaultModel::Crash, false) => View::crash_only_weighted(group, faults, delta, heavy),
        };
        let replica = |leader: &u32| members().find(|(_, id)| *id == leader).map(|(replica, _)| replica);
        view?.with_leaders(&self.leaders.iter().filter_map(replica).collect::<Vec<_>>())
    }

    fn misfit(&self, ids: &[u32]) -> Option<Misfit> {
        if self.heavy.is_empty() {
            return None;
        }
        let faults = self.weighted_faults();
        let replicas_per_fault: usize = match self.fault_model {
            FaultModel::Byzantine => 3,
            FaultModel::Crash => 2,
        };
        let expected = replicas_per_fault.saturating_mul(faults).saturating_add(1).saturating_add(self.delta);
        if expected != ids.len() {
            let (delta, heavy, actual) = (self.delta, self.heavy.len(), ids.len());
            return Some(Misfit::Size { delta, heavy, faults, expected, actual });
        }
        self.heavy.iter().find(|id| !ids.contains(id)).map(|&id| Misfit::NoMember(id))
    }
}

/// The canonical form of an order of leaders: drops the ids that are not members, and the trailing ids whose turn it
/// would be anyway.
fn shortest_prefix(leaders: &[u32], ids: &[u32]) -> Vec<u32> {
    let mut named: Vec<u32> = leaders.iter().copied().filter(|id| ids.contains(id)).collect();
    while let Some(last) = named.last() {
        let comes_anyway = ids.iter().find(|id| !named[..named.len() - 1].contains(id)) == Some(last);
        if !comes_anyway {
            break;
        }
        named.pop();
    }
    named
}
