//! Fuzzes the request bodies that the ordering application executes.

use blockcutter::config_block::without_signatures;
use blockcutter::{Command, Output, Tip, Verification, check, command, validate};
use bytes::Bytes;
use fabric_proto::block::check_entries;
use mod_smart::{Client, InstanceId, Regency, ReplicaId};

use super::journal::size;
use crate::fixtures::{CHAIN, ENVELOPE, ORDERING, VIEW, channel, frontend};
use crate::outcome::Outcome;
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
        let validated = validate(&bytes, frontend(), &ORDERING.configurations(), verification);
        assert!(validated.is_err() || by_frontend.is_ok(), "what has no form is permitted");
    }
    let (mut out, mut copy) = (Vec::new(), Vec::new());
    let (mut ordering, mut twin) = (ORDERING.clone(), ORDERING.clone());
    for replica in VIEW.replicas() {
        ordering.apply(InstanceId(1), Client::Replica(replica), &bytes, &mut out);
        twin.apply(InstanceId(1), Client::Replica(replica), &bytes, &mut copy);
    }
    assert_eq!(ordering.snapshot(), twin.snapshot(), "two replicas come to two states");
    let mut blocks = 0;
    for output in &out {
        if let Output::Block(block) = output {
            check_entries(&block.data).expect("a block that peers refuse");
            blocks += 1;
        }
    }
    match by_replica {
        Ok(()) => Outcome::accepted(format_args!("{} cut, frontend {}", size(blocks), by_frontend.is_ok())),
        Err(reject) => Outcome::refused(reject),
    }
}

/// The channel as a group takes it up that has not ordered it so far.
pub fn take_up() -> Command {
    let genesis = crate::fixtures::block(0);
    let config_block = without_signatures(genesis.header.clone().expect("a header"), genesis.entries().to_vec());
    let (channel, tip) = (channel(), Tip { number: 7, header_hash: [7; 32] });
    Command::TakeUpChannel { channel, config_block, tip, ordered: vec![[1; 32], [2; 32]] }
}

fn body_seeds() -> Vec<Seed> {
    let envelope = Bytes::from_static(ENVELOPE);
    let envelopes =
        |count| Command::Envelopes { channel: channel(), sequence: 0, envelopes: vec![envelope.clone(); count] };
    let cut = Command::CutAfterTimeout { channel: channel(), number: 1 };
    let open = Command::OpenChannel { channel: channel(), genesis: Bytes::from_static(CHAIN[0]) };
    vec![
        Seed::new("empty", Vec::new()),
        Seed::new("one-envelope", command::encode(&[envelopes(1)])),
        Seed::new("mixed", command::encode(&[envelopes(1), cut, envelopes(1)])),
        Seed::new("open-channel", command::encode(&[open])),
        Seed::new("take-up-channel", command::encode(&[take_up()])),
        Seed::new("hand-over", command::encode(&[Command::HandOver { regency: Regency(0), to: ReplicaId(2) }])),
    ]
}
