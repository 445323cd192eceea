//! The parameters that all members of a group must share.
//!
//! Members that differ in one of them compute different states, or suspect a correct leader.
//!
//! A built-in parameter changes only with a new [`crate::Level`], and under a new name here. Members compare the names
//! that both know. Settings that are hashed into the group's id, such as the window, are compared through that id.

use mod_smart::{Limits, limits as core};

use crate::limits;

/// The parameters that no operator can set, by name.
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
    fn they_are_what_the_manual_promises() {
        let limits = Limits::default();
        let defaults =
            [("window", limits.instances_open_max), ("batch_requests_max", limits.batch_requests_max as u64)];
        let promised = include_str!("../../docs/versions.md").replace(',', "");
        for (name, value) in of_members(&limits).into_iter().chain(defaults) {
            assert!(promised.contains(&format!("| `{name}` | {value} |")), "{name} is {value}: that needs a new level");
        }
    }
}
