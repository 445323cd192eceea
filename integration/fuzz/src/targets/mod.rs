//! The targets, one file for each part of the system they belong to.

mod authoring;
mod block;
mod block_fetch;
mod channel;
mod checkpoint;
mod command;
mod envelope;
mod framing;
mod grpc;
mod journal;
mod ledger;
mod low_s;
mod mesh;
mod protocol;
mod rules;
mod session;
mod snapshot;
pub mod update;

use crate::target::Target;

/// Every target.
pub const TARGETS: &[Target] = &[
    protocol::MESSAGE,
    protocol::REQUEST,
    protocol::RECORD,
    protocol::SESSIONS,
    journal::FILE,
    journal::PAYLOADS,
    journal::DAMAGE,
    journal::TRUNCATED,
    journal::START,
    checkpoint::FILE,
    checkpoint::CERTIFICATE,
    checkpoint::DAMAGE,
    protocol::evidence::EVIDENCE,
    command::BODY,
    snapshot::SNAPSHOT,
    envelope::ENVELOPE,
    block::BLOCK,
    block::SIGNED_BLOCK,
    low_s::LOW_S,
    channel::CONFIG_BLOCK,
    channel::CONFIG,
    channel::IDENTITY,
    channel::CERTIFICATE,
    channel::POLICY,
    channel::OPTIONS,
    rules::TREE,
    rules::CONTENT,
    rules::POLICIES,
    rules::MSP,
    rules::REVOCATION,
    rules::RAFT_BLOCK,
    update::UPDATE,
    update::SIGNED,
    update::TRANSACTION,
    update::FILTERS,
    authoring::READER,
    authoring::COMPUTED,
    framing::FRAMING,
    framing::dictionary::DICTIONARY,
    session::FRAME,
    session::hint::HINT,
    block_fetch::READING,
    mesh::FRAME,
    grpc::ADMISSION,
    grpc::BROADCAST,
    grpc::DELIVER,
    ledger::BLOCK,
    ledger::RECORDS,
    ledger::DAMAGE,
    ledger::fabric::FABRIC_FILE,
];
