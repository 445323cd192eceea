//! Counts a channel's part of its group's newest envelopes, which decides how many digests it keeps against duplicates.
//!
//! A client retries within seconds, in which a busy channel orders more than [`ORDERED_DIGESTS_MAX`] envelopes. The
//! state has no clock, but a group's rate is bounded. So time is counted in *periods* of the group's envelopes, and all
//! busy channels together keep no more digests for these periods than a single busy channel would.

use crate::limits::{ORDERED_DIGESTS_MAX, PERIODS};

/// How many envelopes the channel had in each of the group's latest periods, newest first. A period ends after a set
/// number of the group's envelopes. All zero below rule level 5.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecentShare(pub(crate) [u16; PERIODS]);

impl RecentShare {
    pub(crate) const fn count(&mut self) {
        self.0[0] += 1;
    }

    pub(crate) fn end_period(&mut self) {
        self.0.rotate_right(1);
        self.0[0] = 0;
    }

    /// How many digests the channel keeps to detect duplicates, including one for the envelope that is about to be
    /// counted.
    pub(crate) fn digests_kept(&self) -> usize {
        ORDERED_DIGESTS_MAX.max(1 + self.0.iter().copied().map(usize::from).sum::<usize>())
    }
}
