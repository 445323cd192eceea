//! What a node does with the configuration in a faulty member's command, at a level that has to read it.

use blockcutter::{Command, Ordering, Output, command};
use bytes::Bytes;
use fabric_channel::config_change::RecomputeError;
use fabric_channel::config_transaction::{self, ConfigTransactionReject};
use fabric_proto::Envelope;
use fabric_proto::common::HeaderType;
use fabric_proto::wire::push_number;
use mod_smart::{Client, InstanceId, ReplicaId};

use super::configurations::{envelope, present, signed_envelope};
use crate::fixtures::VIEW;
use crate::outcome::Outcome;
use crate::target::Seed;
use crate::wire::field;

/// A vote to open a channel with this block.
pub fn vote(input: &[u8]) -> Outcome {
    let open = Command::OpenChannel { channel: present().channel_id().clone(), genesis: Bytes::copy_from_slice(input) };
    let (body, mut out) = (command::encode(&[open]), Vec::new());
    Ordering::new(VIEW.clone()).apply(InstanceId(1), Client::Replica(ReplicaId(0)), &body, &mut out);
    match out.first() {
        Some(Output::Skipped { reason, .. }) => Outcome::refused(reason),
        _ => Outcome::accepted("a vote"),
    }
}

/// A CONFIG envelope around this update. It holds no configuration, which is compared only after the evaluation.
pub fn update(input: &[u8]) -> Outcome {
    let mut sequence = Vec::new();
    push_number(&mut sequence, 1, present().sequence() + 1);
    let content = [field(1, &sequence), field(2, &envelope(HeaderType::ConfigUpdate, input))].concat();
    let transaction = signed_envelope(HeaderType::Config, &content);
    drop(content);
    match config_transaction::verify(present(), &Envelope::decode(transaction).expect("our own envelope")) {
        Ok(_) => panic!("a transaction without a configuration is valid"),
        Err(ConfigTransactionReject::Recompute(RecomputeError::Mismatch)) => Outcome::accepted("an update"),
        Err(reject) => Outcome::refused(reject),
    }
}

/// Without the inputs that only the higher levels hold to the bound, and those that other doors have.
pub fn bounded(mut inputs: Vec<Seed>) -> Vec<Seed> {
    let is_left_out = |input: &Seed| ["under-a-long-root", "-admitted"].iter().any(|end| input.name.ends_with(end));
    inputs.retain(|input| !is_left_out(input) && !is_excepted(input));
    inputs
}

/// Too many groups take more memory than the bound, and too many signatures more hashing.
pub fn is_excepted(input: &Seed) -> bool {
    ["groups-of-one-member", "wrong-signatures"].iter().any(|name| input.name.contains(name))
}
