//! How the replicated rules of levels 1 to 4 differ from those of level 5. A level is a version of these rules.
//!
//! A journal holds commands and not results, so it must replay under the rules that ordered it. Every group also begins
//! at level 1, and nodes of release 0.3.0 must reach the same state at each level. So no answer in this file may
//! change.
//!
//! The state machine compares no levels. It asks the questions below, and every answer is `false` from level 5 on.
//! [`Level::needed_by`] adds the updates that lower levels skip.

use crate::level::Level;

/// The largest block below rule level 5, which is the largest that the ledgers of release 0.2.0 could store.
pub(crate) const BLOCK_DATA_BYTES_MAX: usize = (100 << 20) + (64 << 10);

/// Each method says whether this level still follows a rule that a later level has replaced.
impl Level {
    /// Whether a group keeps the whole state of moved and idle channels. Such a group opens a limited number of
    /// channels in its life, and its snapshots have no short records (tombstones) of moved channels.
    pub(crate) fn keeps_past_channels(self) -> bool {
        self < Self::FORGETTING
    }

    /// Whether members read the block in every vote to open a channel, not only in the vote that completes a quorum.
    pub(crate) fn reads_every_opening_vote(self) -> bool {
        self < Self::GUARDED
    }

    /// Whether members parse and verify a configuration even if that costs far more than its size justifies.
    pub(crate) fn reads_costly_configurations(self) -> bool {
        self < Self::GUARDED
    }

    /// Whether an update is executed without [`crate::update_rule::check`], even if it stops its channel.
    pub(crate) fn ignores_update_rule(self) -> bool {
        self < Self::GUARDED
    }

    /// Whether envelopes and blocks may be too large for a peer to receive: see [`BLOCK_DATA_BYTES_MAX`].
    pub(crate) fn allows_oversized_blocks(self) -> bool {
        self < Self::GUARDED
    }

    /// Whether votes to close a chain are refused. The snapshots of such a group have no section for closed chains.
    pub(crate) fn refuses_closing(self) -> bool {
        self < Self::GUARDED
    }

    /// Whether every channel keeps the same number of envelope digests to detect duplicates, however busy it is. The
    /// snapshots of such a group hold neither the channels' recent envelope counts nor the number of digests that each
    /// channel keeps.
    pub(crate) fn has_fixed_duplicate_window(self) -> bool {
        self < Self::GUARDED
    }
}

/// Says whether this level still uses a snapshot format that a later level has replaced.
impl Level {
    /// Whether config blocks and envelope digests lie among the other fields of a snapshot, whose chunks then have a
    /// fixed size.
    pub(crate) fn has_flat_snapshots(self) -> bool {
        self < Self::COMPACT
    }
}
