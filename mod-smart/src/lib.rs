//! Mod-SMaRt over VP-Consensus, as a pure state machine: events in, ordered actions out.
//!
//! This crate cannot do I/O. It knows no socket, file, clock, key, thread, random number or Fabric type; a request is
//! opaque bytes with an origin and a number. The dependency list and `clippy.toml` enforce this. The same object runs
//! in the node, in the simulator and in tests. The program that feeds it events and performs its actions is its *host*.
//!
//! Source: Sousa, *Byzantine State Machine Replication for the Masses*, chapter 3 (algorithms 1 to 4) and appendix B
//! (algorithms 5 and 6). Deviations and their reasons are listed in
//! `docs/internals/thesis.md#deviations-from-the-thesis`.
//!
//! `docs/glossary.md` maps the terms of this crate to those of PBFT and Raft.
//!
//! Read in this order: [`id`], [`quorum`], [`request`], [`message`], [`seal`], [`event`], [`action`], [`replica`].
#![forbid(unsafe_code)]

pub mod action;
pub mod allowance;
pub mod certificate;
pub mod checkpoint;
pub mod codec;
mod codec_table;
pub mod event;
pub mod id;
pub mod limits;
pub mod message;
pub mod own_votes;
pub mod quorum;
pub mod record;
pub mod replica;
pub mod request;
pub mod seal;
pub mod selection;
pub mod sessions;
pub mod settings;
pub mod synchronization;

pub use action::{Action, Answer, Decision, Misbehaviour, MisbehaviourKind, Recipients, Statement, Tentative};
pub use certificate::{Proof, WriteCertificate};
pub use checkpoint::{Manifest, StableCheckpoint};
pub use event::Event;
pub use id::{
    Client, Digest, Epoch, FrontendId, GroupId, InstanceId, Regency, ReplicaId, RequestId, Sequence, SessionId, Time,
};
pub use limits::Limits;
pub use message::Message;
pub use quorum::{FaultModel, View, Voters, Weight};
pub use record::Record;
pub use replica::{DropReason, Dropped, Recovered, Replica, Restored};
pub use request::Request;
pub use seal::{Keyring, Reject, Sealed, Signature, Signer};
pub use sessions::{RequestState, Sessions};
pub use synchronization::{Evidence, StopData, Sync};
