//! Tests of the ordering application through its public interface.
#![allow(clippy::unwrap_used)]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests read their data from files")]

mod admission;
mod ahead;
mod closing;
mod configuration;
mod corpus;
mod cost;
mod group_marks;
mod guard;
mod hand_over;
#[allow(dead_code, reason = "only requests are sealed here")]
#[path = "../../../mod-smart/tests/kit/keys.rs"]
mod keys;
mod large_blocks;
mod levels;
mod opening;
mod ordering;
mod pieces;
mod real_chain;
mod recorded_verdicts;
mod replication;
mod succession;
mod time_to_cut;
mod world;
