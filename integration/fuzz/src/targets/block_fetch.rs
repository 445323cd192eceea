//! Fuzzes the frames with which a node fetches blocks from another.

use block_store::fetch::{FetchRequest, FetchResponse, FetchedBlock, LINKS_MAX};
use block_store::ledger::Link;
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_shim::links::frame::{ToFrontend, ToNode};
use replica_host::net::framing::{Frame, encode_frame};

use crate::fixtures::CHAIN;
use crate::outcome::{Outcome, size};
use crate::target::{Heap, Seed, Target};

pub const READING: Target = Target {
    name: "block_reading_frame",
    about: "a frame of a reader of blocks or of its node, kind first: encodes to the same bytes, and is none of a frontend's \
            session",
    run: reading,
    seeds: reading_seeds,
    heap: Heap::SMALL,
    test_runs: 20_000,
};

fn reading(input: &[u8]) -> Outcome {
    let Some((kind, payload)) = input.split_first() else { return Outcome::refused("nothing") };
    let frame = Frame { kind: *kind, payload: Bytes::copy_from_slice(payload) };
    let sent = encode_frame(frame.kind, &[&frame.payload]);
    let is_session = ToNode::decode(frame.clone()).is_ok() || ToFrontend::decode(frame.clone()).is_ok();
    let ask = FetchRequest::decode(frame.clone()).map(|ask| {
        assert_eq!(ask.encode(), sent, "one message has one encoding");
        match ask {
            FetchRequest::Links { .. } => "an ask for links",
            FetchRequest::Blocks { .. } => "an ask for blocks",
        }
    });
    let told = FetchResponse::decode(frame).map(|told| {
        if let FetchResponse::Refused(reason) = &told {
            // A reason is mended on the way in, and cut to its bound on the way out.
            assert!(sent.len() < 2048 && reason.len() <= 6 * 1024 && !reason.contains(char::is_control));
            return "a refusal";
        }
        assert_eq!(told.encode(), sent, "one message has one encoding");
        match &told {
            FetchResponse::Links(links) => {
                assert!(links.len() <= LINKS_MAX, "more links than are given at a time");
                size(links.len())
            }
            FetchResponse::Block(block) if block.body.is_empty() => "a block with nothing in it",
            FetchResponse::Block(_) => "a block",
            FetchResponse::End(_) => "the end",
            _ => "a welcome",
        }
    });
    let meanings = [is_session, ask.is_ok(), told.is_ok()].into_iter().filter(|has_meaning| *has_meaning).count();
    assert!(meanings <= 1, "a frame that means several things");
    Outcome::from(ask).and(&Outcome::from(told))
}

fn reading_seeds() -> Vec<Seed> {
    let channel = || ChannelId::new("ch1").expect("a good name");
    let asks = [
        ("ask-links", FetchRequest::Links { channel: channel(), last: 9, count: 5 }),
        ("ask-blocks", FetchRequest::Blocks { channel: channel(), from: 5, count: 4 }),
    ];
    let link = Link { previous_hash: [1; 32], data_hash: [2; 32] };
    let given = FetchedBlock {
        number: 5,
        signatures: Bytes::from_static(&[10, 0]),
        body: Bytes::from_static(&CHAIN[1][80..400]),
    };
    let told = [
        ("told-welcome", FetchResponse::Welcome),
        ("told-refused", FetchResponse::Refused("another group".into())),
        ("told-no-links", FetchResponse::Links(Vec::new())),
        ("told-links", FetchResponse::Links(vec![link; 3])),
        ("told-block", FetchResponse::Block(given)),
        ("told-end", FetchResponse::End(9)),
    ];
    let seed = |name: &str, frame: Bytes| Seed::new(name, frame.slice(4..));
    let asks = asks.iter().map(|(name, message)| seed(name, message.encode()));
    let told = told.iter().map(|(name, message)| seed(name, message.encode()));
    asks.chain(told).collect()
}
