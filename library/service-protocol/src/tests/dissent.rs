//! When the members that have signed another state show a second history.

use mod_smart::{InstanceId, ReplicaId};

use super::membership;
use crate::checkpoints::dissent::{DivergenceTracker, Divergences};

#[test]
fn members_with_another_state_add_up_only_until_the_next_stable_checkpoint() {
    let (membership, mut reports) = (membership(), Divergences::new());
    let mut dissent = DivergenceTracker::new(Some(InstanceId(100)));
    let mut has_two_histories = |reported: &[u16], stable| {
        for replica in reported {
            *reports.entry(ReplicaId(*replica)).or_default() += 1;
        }
        dissent.has_two_histories(membership.view(), Some(InstanceId(stable)), &reports)
    };
    assert!(!has_two_histories(&[1, 1], 100), "one of four may lie, however often");
    assert!(has_two_histories(&[2], 100));
    assert!(has_two_histories(&[], 100));
    assert!(!has_two_histories(&[], 200));
    assert!(!has_two_histories(&[3], 200));
    assert!(has_two_histories(&[1], 200));
}
