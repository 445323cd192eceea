//! What clients get from Broadcast and Deliver.

pub(crate) mod broadcast;
mod config_updates;
mod corpus;
mod corpus_deliver;
mod deliver;
mod readers;
mod traffic;
