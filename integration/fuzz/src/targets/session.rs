//! Fuzzes the frames of a frontend's session with a node.

pub mod hint;

use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_client::finality::Finality;
use frontend_client::message::{Bodies, Push, RequestAnswer};
use frontend_shim::links::frame::{EnrolmentProof, Hello, Opened, Read, ToFrontend, ToNode, VERSION, Welcome};
use mod_smart::{Answer, Digest, GroupId, Regency, ReplicaId, Sequence, SessionId};
use replica_host::net::framing::{Frame, encode_frame};
use replica_host::settings::handshake::HandshakeParameters;

use super::mesh::credential;
use crate::fixtures::{CHAIN, GROUP, request, settings};
use crate::outcome::Outcome;
use crate::target::{Heap, Seed, Target};

pub const FRAME: Target = Target {
    name: "session_frame",
    about: "a frame of a frontend or a node, kind first: encodes to the same bytes; only genuine credentials verify",
    run: frame,
    seeds: frame_seeds,
    heap: Heap::SMALL,
    test_runs: 20_000,
};

fn frame(input: &[u8]) -> Outcome {
    let Some((kind, payload)) = input.split_first() else { return Outcome::refused("nothing") };
    let frame = Frame { kind: *kind, payload: Bytes::copy_from_slice(payload) };
    let sent = encode_frame(frame.kind, &[&frame.payload]);
    let to_node = ToNode::decode(frame.clone()).map(|message| {
        assert_eq!(message.encode(), sent, "one message has one encoding");
        match &message {
            ToNode::Hello(hello) if hello.credential.verify(GROUP).is_ok() => "a genuine hello",
            ToNode::Hello(_) => "a hello",
            ToNode::Submit(_) => "a submission",
            ToNode::Subscribe { .. } => "a subscription",
            ToNode::Unsubscribe { .. } => "the end of a subscription",
            ToNode::FetchBlock { .. } => "a fetch",
            ToNode::Ping(_) => "a ping",
            ToNode::Read(read) if read.group == GROUP => "a reader of our blocks",
            ToNode::Read(_) => "a reader",
        }
    });
    let to_frontend = ToFrontend::decode(frame).map(|message| {
        if let ToFrontend::Refused(reason) = &message {
            // A reason that is no text is mended on the way in, and cut to its bound on the way out.
            assert!(sent.len() < 2048 && reason.len() <= 3 * 1024);
            return "a refusal";
        }
        assert_eq!(message.encode(), sent, "one message has one encoding");
        match &message {
            ToFrontend::Push(push) if push.body.is_some() => "a block with its body",
            ToFrontend::Push(push) if push.finality != Finality::Decided => "a tentative block",
            ToFrontend::Push(_) => "a block",
            _ => "another answer",
        }
    });
    assert!(to_node.is_err() || to_frontend.is_err(), "a frame that means something in both directions");
    Outcome::from(to_node).and(&Outcome::from(to_frontend))
}

fn frame_seeds() -> Vec<Seed> {
    let channel = || ChannelId::new("ch1").expect("a good name");
    let terms = Box::new(HandshakeParameters::plain(GROUP));
    let hello = |bodies| Hello {
        version: VERSION,
        group: GROUP,
        credential: credential(1),
        bodies,
        terms: terms.clone(),
        proof: None,
    };
    let proof = EnrolmentProof { identity: Bytes::from_static(b"identity"), signature: Bytes::from_static(&[1; 70]) };
    let settled = HandshakeParameters { members: GroupId([3; 32]), settings: settings() };
    let opened = || Opened { channel: channel(), genesis: [1; 32], height: 4 };
    let answer =
        |answer| RequestAnswer { session: SessionId(1), sequence: Sequence(2), digest: Digest([3; 32]), answer };
    let push = |body| Push {
        channel: channel(),
        number: 1,
        finality: Finality::Decided,
        previous_hash: [1; 32],
        data_hash: [2; 32],
        metadata_value: Bytes::from_static(&[10, 0]),
        signature: Bytes::from_static(&[1; 70]),
        body,
    };
    let to_node = [
        ("hello", ToNode::Hello(hello(Bodies::Pushed))),
        ("hello-shared", ToNode::Hello(hello(Bodies::SharedLedger))),
        ("hello-settings", ToNode::Hello(Hello { terms: settled.into(), ..hello(Bodies::Pushed) })),
        ("hello-proof", ToNode::Hello(Hello { proof: Some(proof), ..hello(Bodies::Pushed) })),
        ("submit", ToNode::Submit(request(1, Bytes::from_static(b"body")).bytes().clone())),
        ("subscribe", ToNode::Subscribe { channel: channel(), from: 1, until: 9 }),
        ("unsubscribe", ToNode::Unsubscribe { channel: channel() }),
        ("fetch", ToNode::FetchBlock { channel: channel(), number: 3 }),
        ("ping", ToNode::Ping(1)),
        ("read", ToNode::Read(Read { version: VERSION, group: GROUP })),
    ];
    let welcome = Welcome { version: VERSION, replica: ReplicaId(2), channels: vec![opened()] };
    let to_frontend = [
        ("welcome", ToFrontend::Welcome(welcome)),
        ("refused", ToFrontend::Refused("another version".into())),
        ("held", ToFrontend::Answer(answer(Answer::Held))),
        ("stale", ToFrontend::Answer(answer(Answer::Stale))),
        ("push", ToFrontend::Push(push(None))),
        ("push-tentative", ToFrontend::Push(Push { finality: Finality::Tentative(Regency(3)), ..push(None) })),
        ("push-body", ToFrontend::Push(push(Some(Bytes::from_static(&CHAIN[1][80..400]))))),
        ("opened", ToFrontend::Opened(opened())),
        ("pong", ToFrontend::Pong(1)),
    ];
    let seed = |name: &str, frame: Bytes| Seed::new(name, frame.slice(4..));
    let to_node = to_node.iter().map(|(name, message)| seed(name, message.encode()));
    let to_frontend = to_frontend.iter().map(|(name, message)| seed(name, message.encode()));
    to_node.chain(to_frontend).collect()
}
