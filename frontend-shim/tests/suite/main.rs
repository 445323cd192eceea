//! The frontend by what others see of it: its sockets, its ledger, what it says to the nodes. One program for all, because
//! each would be linked with the whole gRPC stack again.
#![allow(clippy::unwrap_used)]

mod broadcast;
mod catching_up;
mod certificates;
mod chain;
mod client_authorities;
mod collecting;
mod config_updates;
mod corpus;
mod corpus_deliver;
mod deliver;
mod directory;
mod doors;
#[path = "../../../fabric-channel/tests/suite/corpus/folder.rs"]
mod folder;
mod ledger;
mod network;
mod operator_limits;
mod readers;
mod relaying;
mod sequencer;
mod server;
mod standalone;
mod tentative;
mod traffic;
mod transport;
mod wire;
