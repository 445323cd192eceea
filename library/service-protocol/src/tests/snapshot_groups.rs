//! When the members' checkpoints show a split.

use mod_smart::{Digest, InstanceId};

use super::membership;
use crate::checkpoints::snapshot_groups::{SnapshotGroups, encode};

/// What is shown and whether it is a split, if each member has these checkpoints with these states.
fn verdict(members: [&[(u64, u8)]; 4]) -> (String, bool) {
    let checkpoint = |&(instance, state): &(u64, u8)| (InstanceId(instance), Digest([state; 32]));
    let answers = members.map(|it| Some(encode(&it.iter().map(checkpoint).collect::<Vec<_>>())));
    let membership = membership();
    let groups = SnapshotGroups::of(&membership, &answers);
    (groups.to_string(), groups.is_split())
}

#[test]
fn a_split_is_found_at_any_checkpoint_that_enough_members_have() {
    let found = verdict([&[(8, 1), (12, 1)], &[(8, 1), (12, 1)], &[(4, 2), (8, 2)], &[(8, 2)]]);
    assert_eq!(found, ("[0, 1] [2, 3]".to_owned(), true));
    assert_eq!(verdict([&[(8, 1)], &[(8, 2)], &[], &[(8, 3)]]), ("[0] [1] [3] unknown: [2]".to_owned(), true));
}

#[test]
fn neither_a_liar_nor_silence_makes_a_split() {
    let lies = &[(4, 7), (8, 7), (8, 8), (8, 9)][..];
    assert_eq!(verdict([&[(8, 1)], &[(8, 1)], &[(8, 1)], lies]), ("[0, 1, 2] [3]".to_owned(), false));
    assert!(!verdict([&[(8, 1)], &[], &[], lies]).1);
    assert_eq!(verdict([&[]; 4]), ("unknown: [0, 1, 2, 3]".to_owned(), false));
}
