//! Every bound of this crate, in one place.
//!
//! Request bodies come from clients, so each number also bounds the memory that one client can use at every replica.
//! Only a quorum of administrators can open a channel.

/// Most bytes of one request body. Leaves space for the largest envelope that Fabric's own 100 MiB messages can carry.
pub const BODY_BYTES_MAX: usize = 104 << 20;

/// Most commands in one request body.
pub const COMMANDS_MAX: usize = 1024;

/// Most envelopes in one request body, over all of its commands.
pub const ENVELOPES_MAX: usize = 4096;

/// Most bytes of the genesis block a channel may be opened with, and of a config block kept in the state.
pub const CONFIG_BLOCK_BYTES_MAX: usize = 4 << 20;

/// From rule level 5 on, most bytes of a block's envelopes, whatever the batch size allows. The rest of Fabric's 100
/// MiB messages is for the signatures.
pub const BLOCK_DATA_BYTES_MAX: u32 = (100 << 20) - (512 << 10);

/// At rule level 1: the most channels that a group opens. From level 2 on: how many channels keep their digests for
/// duplicate detection when another channel opens.
pub const CHANNELS_MAX: usize = 1000;

/// A channel keeps its digests for duplicate detection for at least this many instances after its last block, because
/// clients may still resend.
pub const IDLE_INSTANCES_MIN: u64 = 10_000;

/// Most outstanding votes of one replica to open channels that are not open yet.
pub const OPENING_VOTES_PER_REPLICA_MAX: usize = CHANNELS_MAX;

/// How many of the last ordered envelopes of a channel are remembered, so that a repeat is left out.
pub const ORDERED_DIGESTS_MAX: usize = 65_536;

/// From rule level 5 on, a channel also detects duplicates of its envelopes from this many of the group's latest
/// periods, including the current one. A period is a stretch of at least `PERIOD_ENVELOPES_MIN` envelopes in all
/// channels. So these periods hold at least 921,600 envelopes, which is 15 s at 60,000 a second.
pub(crate) const PERIODS: usize = 16;

/// Duplicate detection measures time in periods. A period ends after the command that brings the envelopes ordered in
/// it, in all channels, to this number.
pub(crate) const PERIOD_ENVELOPES_MIN: usize = (1 << u16::BITS) - ENVELOPES_MAX;

/// The most envelope digests that a channel keeps to detect duplicates, from rule level 5 on.
pub(crate) const REMEMBERED_DIGESTS_MAX: usize = PERIODS << u16::BITS;

/// The envelope digests that detect duplicates are stored in immutable pages of this many. From rule level 3 on, the
/// bytes of a snapshot depend on this number.
pub const PAGE_DIGESTS: usize = 8192;

/// The newest envelope digests, which fill no page yet, are stored in immutable runs of at least this many. From rule
/// level 3 on, the bytes of a snapshot depend on this number.
pub const RUN_DIGESTS_MIN: usize = 128;

/// Most bytes of a member's consent to a new rule level: a signature by any kind of key.
pub const CONSENT_BYTES_MAX: usize = 1024;

const _: () = assert!(RUN_DIGESTS_MIN.is_power_of_two() && PAGE_DIGESTS.is_power_of_two());
const _: () = assert!(RUN_DIGESTS_MIN <= PAGE_DIGESTS && PAGE_DIGESTS < ORDERED_DIGESTS_MAX);
const _: () = assert!(CONFIG_BLOCK_BYTES_MAX < BODY_BYTES_MAX);
const _: () = assert!(BODY_BYTES_MAX <= u32::MAX as usize);
