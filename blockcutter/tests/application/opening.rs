//! How the votes of a quorum open a channel.

use std::assert_matches;

use blockcutter::{Command, Ordering, Output, SkipReason, Tip};
use fabric_proto::common::Block;
use prost::Message as _;

use crate::world::{
    FRONTEND, Genesis, ask_cut, ask_open, bftch, channel, envelope, opened, order, order_envelopes, real_genesis,
    replica, skips, view,
};

#[test]
fn a_channel_opens_when_a_quorum_asks_for_one_genesis() {
    let mut ordering = Ordering::new(view(4));
    let genesis = real_genesis();
    let waiting = order_envelopes(&mut ordering, vec![envelope(1)]);
    assert_eq!(skips(&waiting), [SkipReason::ChannelNotOpen]);
    assert_eq!(skips(&ask_cut(&mut ordering, 0, 1)), [SkipReason::ChannelNotOpen]);
    for by in [0, 1, 1, 0] {
        assert!(ask_open(&mut ordering, by, &bftch(), &genesis).is_empty(), "two replicas, however often they ask");
    }
    assert_eq!((ordering.opening_votes().count(), ordering.channels().len()), (2, 0));

    let out = ask_open(&mut ordering, 3, &bftch(), &genesis);
    let [Output::Opened { channel, genesis: block_0, config }] = &out[..] else { panic!("{out:?}") };
    assert_eq!((channel, block_0, config.batch_size().max_message_count), (&bftch(), &genesis, 10));
    let header_hash = Block::decode(genesis.clone()).unwrap().header.unwrap().hash();
    assert_eq!(ordering.tip(&bftch()), Some(Tip { number: 0, header_hash }));
    assert_eq!((ordering.opening_votes().count(), ordering.open_cut(&bftch())), (0, None));

    let late = ask_open(&mut ordering, 2, &bftch(), &genesis);
    assert_eq!(skips(&late), [SkipReason::ChannelOpen]);
    let other = ask_open(&mut ordering, 2, &bftch(), &Genesis::default().block());
    assert_eq!(skips(&other), [SkipReason::OtherGenesis]);
}

#[test]
fn conflicting_asks_are_visible_and_a_later_ask_replaces_an_earlier() {
    let mut ordering = Ordering::new(view(4));
    let (right, wrong) = (real_genesis(), Genesis::default().block());
    for (by, genesis) in [(0, &right), (1, &wrong), (2, &right), (3, &wrong)] {
        assert!(ask_open(&mut ordering, by, &bftch(), genesis).is_empty());
    }
    let digests: Vec<_> = ordering.opening_votes().map(|vote| vote.genesis).collect();
    assert_eq!((digests[0] == digests[2], digests[1] == digests[3], digests[0] == digests[1]), (true, true, false));
    let out = ask_open(&mut ordering, 3, &bftch(), &right);
    assert_matches!(&out[..], [Output::Opened { genesis, .. }] if *genesis == right);
}

#[test]
fn only_members_of_the_group_ask() {
    let mut ordering = opened(&real_genesis());
    order_envelopes(&mut ordering, vec![envelope(1)]);
    for client in [FRONTEND, replica(4), replica(200)] {
        let cut = Command::CutAfterTimeout { channel: bftch(), number: 1 };
        let open = Command::OpenChannel { channel: channel("other"), genesis: real_genesis() };
        for command in [cut, open] {
            for _ in 0..3 {
                assert_eq!(skips(&order(&mut ordering, client, command.clone())), [SkipReason::NotAllowed]);
            }
        }
    }
    assert_eq!(ordering.open_cut(&bftch()).unwrap().number, 1);
}

#[test]
fn a_genesis_of_another_channel_opens_nothing() {
    let mut ordering = Ordering::new(view(1));
    let out = ask_open(&mut ordering, 0, &channel("other"), &real_genesis());
    assert_matches!(&skips(&out)[..], [SkipReason::ConfigBlock(_)], "{out:?}");
    assert_eq!((ordering.opening_votes().count(), ordering.channels().len()), (0, 0));
}
