//! The ordering application from outside: commands in, blocks and snapshots out.
#![allow(clippy::unwrap_used, missing_docs)]

mod admission;
mod ahead;
mod corpus;
mod hand_over;
#[allow(dead_code, reason = "only requests are sealed here")]
#[path = "../../../mod-smart/tests/kit/keys.rs"]
mod keys;
mod levels;
mod ordering;
mod real_chain;
mod replication;
mod succession;
mod world;
