//! A user of `blockcutter`: a state machine that cuts the blocks of a Fabric channel again.

use blockcutter::command::{self, Command};
use blockcutter::{BundleBuilder, Ordering, Output, check};
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use mod_smart::{Client, FrontendId, GroupId, InstanceId, ReplicaId, View};
use prost::Message as _;

use super::encoded_block;

const FRONTEND: Client = Client::Frontend(FrontendId([1; 32]));

#[test]
fn the_same_envelopes_give_the_headers_that_fabric_made() {
    let (channel, view) = (ChannelId::new("bftch").unwrap(), View::flat(GroupId([7; 32]), 4).unwrap());
    let (mut ordering, mut out) = (Ordering::new(view.clone()), Vec::new());
    let open = command::encode(&[Command::OpenChannel { channel: channel.clone(), genesis: encoded_block(0) }]);
    for replica in 0..3 {
        ordering.apply(InstanceId(1), Client::Replica(ReplicaId(replica)), &open, &mut out);
    }
    assert!(matches!(out[..], [Output::Opened { .. }]), "{out:?}");

    for number in 1..=4 {
        let expected = Block::decode(encoded_block(number)).unwrap();
        let mut bundle = BundleBuilder::new();
        for envelope in expected.entries() {
            assert!(bundle.has_room_for(&channel, 0, envelope));
            bundle.push(&channel, 0, envelope.clone());
        }
        let (body, mut out) = (bundle.finish(), Vec::new());
        assert_eq!(check(&body, FRONTEND), Ok(()));
        ordering.apply(InstanceId(1 + number), FRONTEND, &body, &mut out);
        let [Output::Block(block)] = &out[..] else { panic!("block {number}: {out:?}") };
        assert_eq!(Some(&block.header), expected.header.as_ref());
    }

    let restored = Ordering::restore(view, ordering.snapshot()).unwrap();
    assert_eq!(restored.tip(&channel).unwrap().number, 4);
    assert_eq!(restored.snapshot(), ordering.snapshot());
}
