//! What clients get from the gRPC interface.

pub(crate) mod broadcast;
mod calls;
mod config_updates;
mod corpus;
mod corpus_deliver;
mod deliver;
mod health;
mod readers;
mod status;
mod traffic;
