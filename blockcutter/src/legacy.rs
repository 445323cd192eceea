//! How levels 1 to 4 differ from the rules of level 5.
//!
//! A journal holds commands and not results, so it must replay under the rules that ordered it. Every group also begins
//! at level 1, and nodes of 0.3.0 must reach the same state at each level. So no answer in this file may change.
//!
//! The state machine compares no levels. It asks the questions below, and every answer is `false` from level 5 on.
//! [`Level::needed_by`] adds the updates that lower levels skip.

use crate::level::Level;

/// The largest block below level 5, which is the largest that the ledgers of 0.2.0 could store.
pub(crate) const BLOCK_DATA_BYTES_MAX: usize = (100 << 20) + (64 << 10);

/// Former rules.
impl Level {
    /// Whether a group keeps the whole state of moved and idle channels. Such a group opens a limited number of
    /// channels in its life, and its snapshots have no tombstones.
    pub(crate) fn keeps_past_channels(self) -> bool {
        self < Self::FORGETTING
    }

    /// Whether members read the block in every vote to open a channel, and not only in the vote that completes a quorum.
    pub(crate) fn reads_every_opening_vote(self) -> bool {
        self < Self::GUARDED
    }

    /// Whether members read a configuration whatever that costs.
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

    /// Whether votes to close a chain are refused. The snapshots of such a group have no closings.
    pub(crate) fn refuses_closing(self) -> bool {
        self < Self::GUARDED
    }

    /// Whether every channel remembers the same number of envelopes, however busy it is. The snapshots of such a group
    /// hold neither the channels' shares nor the number of digests that each keeps.
    pub(crate) fn has_fixed_duplicate_window(self) -> bool {
        self < Self::GUARDED
    }
}

/// Former snapshot formats.
impl Level {
    /// Whether config blocks and digests lie among the other fields of a snapshot, whose chunks then have a fixed size.
    pub(crate) fn has_flat_snapshots(self) -> bool {
        self < Self::COMPACT
    }
}
