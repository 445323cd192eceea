//! Counts of envelopes and their bytes, and how full a channel's next block is.

use std::time::Duration;

/// A number of envelopes and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub envelopes: usize,
    pub bytes: usize,
}

/// The block that a channel's next envelope will enter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenBlock {
    /// The envelopes that the block already holds.
    pub content: Amount,
    /// The number of envelopes, or the size, at which the block is cut.
    pub capacity: Amount,
    /// The channel's batch timeout.
    pub timeout: Duration,
}

impl Amount {
    /// One envelope of this length.
    #[must_use]
    pub const fn one(bytes: usize) -> Self {
        Self { envelopes: 1, bytes }
    }

    pub(super) const fn add(&mut self, other: Self) {
        self.envelopes += other.envelopes;
        self.bytes += other.bytes;
    }

    pub(super) const fn subtract(&mut self, other: Self) {
        self.envelopes = self.envelopes.saturating_sub(other.envelopes);
        self.bytes = self.bytes.saturating_sub(other.bytes);
    }
}
