//! A channel's part of its group's newest envelopes.
//!
//! A client retries within seconds, in which a busy channel orders more than [`ORDERED_DIGESTS_MAX`] envelopes. The
//! state has no clock, but a group's rate is bounded. So time is counted in *periods* of the group's envelopes, and all
//! busy channels together keep no more digests for these periods than a single busy channel would.

use crate::limits::{ORDERED_DIGESTS_MAX, PERIODS};

/// The number of the channel's envelopes in each period, newest first. All zero below level 5.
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

    /// How many digests the channel keeps, including one for the envelope that is about to be counted.
    pub(crate) fn digests_kept(&self) -> usize {
        ORDERED_DIGESTS_MAX.max(1 + self.0.iter().copied().map(usize::from).sum::<usize>())
    }
}
