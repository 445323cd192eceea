//! The rules of a channel, tested from outside. One program, because each further one has to be linked.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests read their data from files")]
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used)]

mod certificate_spelling;
mod config_transactions;
mod corpus;
mod free_channel;
mod genesis;
mod idemix;
mod join_blocks;
mod known_identities;
mod made_channel;
mod policies;
mod policy_fit;
mod random;
mod real_blocks;
mod real_channels;
mod recovery;
mod spelling;
mod tls_authorities;
mod update_properties;
mod updates;
mod vectors;
