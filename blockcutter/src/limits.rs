//! Every bound of this crate, in one place.
//!
//! Bodies of requests come from clients, so each number here is also a bound on what one of them can make every replica
//! hold. Channels open by the wish of a quorum of administrators alone.

/// Most bytes of one request body. Leaves room for the largest envelope that Fabric's own 100 MiB messages can carry.
pub const BODY_BYTES_MAX: usize = 104 << 20;

/// Most commands in one request body.
pub const COMMANDS_MAX: usize = 1024;

/// Most envelopes in one request body, over all of its commands.
pub const ENVELOPES_MAX: usize = 4096;

/// Most bytes of the genesis block a channel may be opened with, and of a config block kept in the state.
pub const CONFIG_BLOCK_BYTES_MAX: usize = 4 << 20;

/// Most channels that an ordering group opens at level 1. Later, how many keep their de-duplication memory when another opens.
pub const CHANNELS_MAX: usize = 1000;

/// For so many instances after its last block a channel keeps that memory in any case: its clients may still be sending again.
pub const IDLE_INSTANCES_MIN: u64 = 10_000;

/// Most channels that one replica can ask to open at the same time, beside those that are open.
pub const ASKS_PER_REPLICA_MAX: usize = CHANNELS_MAX;

/// How many of the last ordered envelopes of a channel are remembered, so that a repeat is left out.
pub const ORDERED_DIGESTS_MAX: usize = 65_536;

/// Most bytes of a member's consent to a level: a signature by any kind of key.
pub const CONSENT_BYTES_MAX: usize = 1024;

const _: () = assert!(CONFIG_BLOCK_BYTES_MAX < BODY_BYTES_MAX);
const _: () = assert!(BODY_BYTES_MAX <= u32::MAX as usize);
