//! All members together close a chain, and no request for it enters the next chain of that name.

use blockcutter::{Command, CommandReject, Level, Objection, Ordering, Output, SkipReason, Verification, command};
use mod_smart::{Client, InstanceId};

use crate::succession::moved;
use crate::world::{
    FRONTEND, Genesis, ask_open, bftch, blocks, envelope, next_config, opened, order, order_config, order_envelopes,
    replica, skips,
};

fn at_level_5(mut ordering: Ordering) -> Ordering {
    order(&mut ordering, replica(0), Command::RaiseLevel { level: Level::GUARDED, consents: Vec::new() });
    ordering
}

/// Every vote is followed by a restart from a snapshot.
fn vote(ordering: &mut Ordering, by: Client, base: u64, closes: bool) -> Vec<Output> {
    let mut out = Vec::new();
    ordering.apply(
        InstanceId(1),
        by,
        &command::encode(&[Command::CloseChain { channel: bftch(), base, closes }]),
        &mut out,
    );
    *ordering = ordering.successor(ordering.snapshot()).unwrap();
    out
}

fn close_by(ordering: &mut Ordering, members: impl IntoIterator<Item = u16>, base: u64) -> bool {
    members.into_iter().for_each(|member| drop(vote(ordering, replica(member), base, true)));
    ordering.ordered_range(&bftch()).is_none()
}

#[test]
fn a_chain_is_closed_by_the_standing_votes_of_all_members() {
    let mut ordering = at_level_5(opened(&Genesis::free().block()));
    assert!(!close_by(&mut ordering, [0, 1, 2, 2], 0), "a quorum is not enough");
    vote(&mut ordering, replica(1), 0, false);
    assert!(!close_by(&mut ordering, [3], 0), "one has withdrawn");
    assert_eq!(blocks(&order_envelopes(&mut ordering, (0..10).map(envelope).collect())).len(), 1);
    assert!(!close_by(&mut ordering, [1], 0), "a block voids the votes");
    assert!(close_by(&mut ordering, [0, 2, 3], 0));
}

#[test]
fn only_members_vote_and_only_from_level_5_on() {
    let mut ordering = opened(&Genesis::free().block());
    let body = command::encode(&[Command::CloseChain { channel: bftch(), base: 0, closes: true }]);
    let validate = |ordering: &Ordering, by| ordering.rules().validate(&body, by, None, Verification::Full);
    assert_eq!(validate(&ordering, replica(0)), Err(CommandReject::NotAllowed.into()));
    assert!(!close_by(&mut ordering, 0..4, 0));
    let mut ordering = at_level_5(ordering);
    assert_eq!([replica(0), FRONTEND].map(|by| validate(&ordering, by).is_ok()), [true, false]);
    for stranger in [FRONTEND, replica(4)] {
        assert_eq!(skips(&vote(&mut ordering, stranger, 0, true)), [SkipReason::NotAllowed]);
    }
}

#[test]
fn no_request_or_vote_for_a_closed_chain_touches_the_next_one_of_its_name() {
    let genesis = Genesis::free().block();
    let mut ordering = at_level_5(opened(&genesis));
    let update = next_config(&ordering.configurations()[&bftch()], 3);
    order_config(&mut ordering, 0, update.clone());
    assert!(close_by(&mut ordering, 0..4, 0));
    (0..3).for_each(|member| drop(ask_open(&mut ordering, member, &bftch(), &genesis)));
    assert_eq!((ordering.tip(&bftch()).unwrap().number, ordering.closings().base(&bftch())), (0, 2));

    let envelopes =
        |sequence| Command::Envelopes { channel: bftch(), sequence, envelopes: (0..10).map(envelope).collect() };
    for sequence in [0, 1] {
        assert_eq!(skips(&order(&mut ordering, FRONTEND, envelopes(sequence))), [SkipReason::ChannelNotOpen]);
    }
    assert_eq!(skips(&order_config(&mut ordering, 0, update.clone())), [SkipReason::ChannelNotOpen]);
    assert!(!close_by(&mut ordering, 0..4, 0));
    let ahead = ordering.rules().validate(&command::encode(&[envelopes(3)]), FRONTEND, None, Verification::Full);
    assert_eq!(ahead, Err(Objection::Ahead { channel: bftch(), sequence: 3 }));
    assert_eq!(blocks(&order(&mut ordering, FRONTEND, envelopes(2))).len(), 1);
    assert_eq!(blocks(&order_config(&mut ordering, 2, update)).len(), 1);
}

#[test]
fn the_name_of_a_chain_that_has_moved_away_is_freed_too() {
    let mut ordering = at_level_5(moved().0);
    assert!(close_by(&mut ordering, 0..4, 0));
    assert!(ordering.closings().base(&bftch()) > 1);
}
