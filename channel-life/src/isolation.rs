//! Decides whether a channel or the whole node stops when a group's state cannot be written to a channel's ledger.

/// Why the blocks that a group has ordered cannot be written to a channel's ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The group has begun the channel from another genesis block than the one that this node has joined.
    OtherGenesis,
    /// The ledger has other blocks than the group has made.
    OtherHistory,
    /// The node's disk or key has failed.
    Node,
}

impl Cause {
    /// Whether the node gives up only the affected channel. Otherwise the process exits, to be restarted.
    ///
    /// A restart does not cure a ledger of another chain, and the group's other channels must not suffer for it.
    #[must_use]
    pub const fn spares_other_channels(self) -> bool {
        matches!(self, Self::OtherGenesis | Self::OtherHistory)
    }
}
