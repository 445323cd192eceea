//! What it costs when a group's state cannot be brought into one channel's ledger.

/// Why it cannot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The group has opened the channel with another block than the one that was joined.
    OtherGenesis,
    /// The ledger has other blocks than the group has made.
    OtherHistory,
    /// The node's disk or key has failed.
    Node,
}

impl Cause {
    /// Whether the node only leaves this channel. Otherwise it ends, and starts again.
    ///
    /// No restart cures another chain, and the group's other channels must not pay for it.
    #[must_use]
    pub const fn spares_other_channels(self) -> bool {
        matches!(self, Self::OtherGenesis | Self::OtherHistory)
    }
}
