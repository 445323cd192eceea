//! Fuzzes the request bodies that the ordering application executes.

use std::sync::Arc;

use blockcutter::config_block::without_signatures;
use blockcutter::{Command, Level, Output, Tip, Verification, check, command};
use bytes::Bytes;
use fabric_channel::{ConfigChange, ConfigContent, ExpiryCheck, config_transaction};
use fabric_proto::block::check_entries;
use fabric_proto::common::Block;
use fabric_proto::{Envelope, canonical};
use mod_smart::{Client, InstanceId, Regency, ReplicaId};
use orderer_node::keys::SigningIdentity;
use prost::Message as _;

use super::mesh::pinned;
use super::update::NOW_UNIX_S;
use crate::fixtures::{CHAIN, CONFIG, ENVELOPE, ORDERING, VIEW, channel, frontend, ordering_at};
use crate::outcome::{Outcome, size};
use crate::target::{Heap, Seed, Target};

pub const BODY: Target = Target {
    name: "command_body",
    about: "the body of a request: encodes to the same bytes, is validated, and whatever the verdict does not stop a replica",
    run: body,
    seeds: body_seeds,
    heap: Heap { base: 512 << 10, per_byte: 128 },
    test_runs: 6_000,
};

fn body(input: &[u8]) -> Outcome {
    let bytes = Bytes::copy_from_slice(input);
    let decoded = command::decode(bytes.clone());
    if let Ok(commands) = &decoded {
        assert_eq!(command::encode(commands), bytes, "one list of commands has one spelling");
    }
    let by_frontend = check(&bytes, frontend());
    let by_replica = check(&bytes, Client::Replica(ReplicaId(1)));
    assert!(by_frontend.is_err() || by_replica.is_ok(), "a frontend may do what a replica may not");
    assert!(by_replica.is_err() || decoded.is_ok());
    for verification in [Verification::Full, Verification::Frontends] {
        let validated = ORDERING.rules().validate(&bytes, frontend(), None, verification);
        assert!(validated.is_err() || by_frontend.is_ok(), "what has no form is permitted");
    }
    let [first, highest] = [Level::FIRST, Level::HIGHEST].map(|level| size(execute(level, &bytes)));
    match by_replica {
        Ok(()) => Outcome::accepted(format_args!("{first} or {highest} cut, frontend {}", by_frontend.is_ok())),
        Err(reject) => Outcome::refused(reject),
    }
}

/// Executes a body as a request of each member. Says how many blocks that cuts.
fn execute(level: Level, body: &Bytes) -> usize {
    let (mut out, mut copy) = (Vec::new(), Vec::new());
    let (mut ordering, mut twin) = (ordering_at(level), ordering_at(level));
    for replica in VIEW.replicas() {
        ordering.apply(InstanceId(1), Client::Replica(replica), body, &mut out);
        twin.apply(InstanceId(1), Client::Replica(replica), body, &mut copy);
    }
    assert_eq!(ordering.snapshot(), twin.snapshot(), "two replicas come to two states at level {level}");
    let mut blocks = 0;
    for output in &out {
        if let Output::Block(block) = output {
            check_entries(&block.data).expect("a block that peers refuse");
            blocks += 1;
        }
    }
    blocks
}

/// The channel as a group takes it up that has not ordered it so far.
pub fn take_up() -> Command {
    let genesis = crate::fixtures::block(0);
    let config_block = without_signatures(genesis.header.clone().expect("a header"), genesis.entries().to_vec());
    let (channel, tip) = (channel(), Tip { number: 7, header_hash: [7; 32] });
    Command::TakeUpChannel { channel, config_block, tip, ordered: vec![[1; 32], [2; 32]] }
}

/// The body of a vote to close the channel's chain.
pub fn closing_vote() -> Bytes {
    command::encode(&[Command::CloseChain { channel: channel(), base: 0, closes: true }])
}

/// The body that orders the channel's real update. It is wrapped anew, because Fabric's spelling is not ordered here.
fn real_update() -> Bytes {
    let block = Block::decode(UPDATED).expect("a real block");
    let real = Envelope::decode(block.entries()[0].clone()).expect("a real envelope");
    let update = ConfigContent::decode(real.data()).expect("a real configuration").last_update.expect("its update");
    let update = Envelope::decode(canonical::encode(&update.payload, &update.signature)).expect("a real update");
    let change = ConfigChange::evaluate(CONFIG.bundle(), &update, ExpiryCheck::Skip).expect("Fabric has taken it");
    let first = &CONFIG.consenters()[0];
    let signer = SigningIdentity::new("OrdererMSP", first.pinned_certificate().clone(), Arc::new(pinned()));
    let envelope = config_transaction::wrap(&change, &signer, [5; 24], NOW_UNIX_S).expect("a key that signs");
    let body = command::encode(&[Command::Config { channel: channel(), sequence: 0, envelope }]);
    assert_eq!(execute(Level::HIGHEST, &body), 2, "the open cut, and the config block");
    body
}

fn body_seeds() -> Vec<Seed> {
    let envelope = Bytes::from_static(ENVELOPE);
    let envelopes =
        |count| Command::Envelopes { channel: channel(), sequence: 0, envelopes: vec![envelope.clone(); count] };
    let cut = Command::CutAfterTimeout { channel: channel(), number: 1 };
    let open = Command::OpenChannel { channel: channel(), genesis: Bytes::from_static(CHAIN[0]) };
    let raise = Command::RaiseLevel { level: Level::HIGHEST, consents: vec![Bytes::from_static(b"forged"); VIEW.n()] };
    vec![
        Seed::new("empty", Vec::new()),
        Seed::new("one-envelope", command::encode(&[envelopes(1)])),
        Seed::new("mixed", command::encode(&[envelopes(1), cut, envelopes(1)])),
        Seed::new("open-channel", command::encode(&[open])),
        Seed::new("take-up-channel", command::encode(&[take_up()])),
        Seed::new("hand-over", command::encode(&[Command::HandOver { regency: Regency(0), to: ReplicaId(2) }])),
        Seed::new("config", real_update()),
        // `check` knows no members and only the first level, so it refuses these. They are executed all the same.
        Seed::case("raise-level", command::encode(&[raise])),
        Seed::case("close-chain", closing_vote()),
    ]
}

/// The second config block of the channel.
const UPDATED: &[u8] = include_bytes!("../../../../fabric-channel/tests/data/bft/config_after.block");
