//! The parameters that all members of a group must share.
//!
//! Members that differ in one of them compute different states, or suspect a correct leader.
//!
//! A built-in parameter changes only with a new [`crate::Level`], and under a new name here. Two members compare the
//! parameters whose names both know. Settings that are hashed into the group's id, such as the number of instances open
//! at once, are compared through that id.
//!
//! The log and `status` name a member that differs, and a frontend that differs is refused. A test holds the code to
//! this table.
//!
//! | name | value | decides |
//! |---|---|---|
//! | `window` | 1 | the group's id (default) |
//! | `checkpoint_interval` | 150 | when checkpoints are taken (default) |
//! | `batch_requests_max` | 400 | only what a node proposes itself (default) |
//! | `session_window` | 4,096 | which requests are skipped |
//! | `sessions_max` | 16 | which requests are skipped |
//! | `clients_max` | 1,024 | which requests are skipped |
//! | `session_leap_max` | 4,503,599,627,370,496 | which sessions are admitted |
//! | `session_step_max` | 60,000,000 | which sessions are admitted |
//! | `batch_requests_accepted_max` | 4,096 | whether a leader is accused |
//! | `batch_bytes_max` | 8,388,608 | whether a leader is accused |
//! | `state_chunk_bytes` | 262,144 | the digest of a checkpoint |
//! | `body_bytes_max` | 109,051,904 | which requests are well formed |
//! | `commands_max` | 1,024 | which requests are well formed |
//! | `envelopes_max` | 4,096 | which requests are well formed |
//! | `config_block_bytes_max` | 4,194,304 | which configurations are ordered |
//! | `channels_max` | 1,000 | which channels open |
//! | `asks_per_replica_max` | 1,000 | which channels open |
//! | `ordered_digests_max` | 65,536 | which envelopes are skipped as duplicates |
//! | `idle_instances_min` | 10,000 | which envelopes are skipped as duplicates, from level 2 on |
//! | `page_digests` | 8,192 | the digest of a checkpoint, at level 3 |
//! | `run_digests_min` | 128 | the digest of a checkpoint, at level 3 |
//! | `state_chunks_max` | 16,384 | whether a checkpoint reuses chunks, from level 3 on |

use mod_smart::{Limits, limits as core};

use crate::limits;

/// The names and values of the compiled-in parameters that all members of a group must share.
#[must_use]
pub fn built_in(group: &Limits) -> Vec<(&'static str, u64)> {
    vec![
        ("session_window", group.session_window),
        ("sessions_max", core::SESSIONS_MAX as u64),
        ("session_leap_max", core::SESSION_LEAP_MAX),
        ("session_step_max", core::SESSION_STEP_MAX),
        ("clients_max", core::CLIENTS_MAX as u64),
        ("batch_requests_accepted_max", core::BATCH_REQUESTS_MAX as u64),
        ("batch_bytes_max", group.batch_bytes_max as u64),
        ("state_chunk_bytes", core::STATE_CHUNK_BYTES as u64),
        ("state_chunks_max", core::STATE_CHUNKS_MAX as u64),
        ("body_bytes_max", limits::BODY_BYTES_MAX as u64),
        ("commands_max", limits::COMMANDS_MAX as u64),
        ("envelopes_max", limits::ENVELOPES_MAX as u64),
        ("config_block_bytes_max", limits::CONFIG_BLOCK_BYTES_MAX as u64),
        ("channels_max", limits::CHANNELS_MAX as u64),
        ("asks_per_replica_max", limits::OPENING_VOTES_PER_REPLICA_MAX as u64),
        ("ordered_digests_max", limits::ORDERED_DIGESTS_MAX as u64),
        ("idle_instances_min", limits::IDLE_INSTANCES_MIN),
        ("page_digests", limits::PAGE_DIGESTS as u64),
        ("run_digests_min", limits::RUN_DIGESTS_MIN as u64),
    ]
}

/// All parameters that must be equal among the members of a group.
#[must_use]
pub fn of_members(group: &Limits) -> Vec<(&'static str, u64)> {
    [built_in(group), vec![("checkpoint_interval", group.checkpoint_interval)]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn they_are_what_the_table_promises() {
        let limits = Limits::default();
        let defaults =
            [("window", limits.instances_open_max), ("batch_requests_max", limits.batch_requests_max as u64)];
        let promised = include_str!("shared.rs").replace(',', "");
        for (name, value) in of_members(&limits).into_iter().chain(defaults) {
            assert!(promised.contains(&format!("| `{name}` | {value} |")), "{name} is {value}: that needs a new level");
        }
    }
}
