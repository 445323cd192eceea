//! What became of the chain of a channel that Fabric's own orderer left in the data folder.

use std::fmt;

/// How far the takeover of a stock orderer's chain has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// The ledger has imported the stock orderer's chain up to this block number, and the group has yet to continue it.
    Asking(u64),
    /// The group has continued the chain. Stock orderers had ordered it up to this block number.
    Open(u64),
    /// The stock orderer's files are never read again: the channel has since been removed, or was restored or joined
    /// although those files hold a longer chain.
    Spent,
}

impl Mark {
    /// Parses the stored state of a takeover. Unknown text counts as [`Self::Spent`], so that the chain is not taken
    /// over twice.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mark = match text.split_once(' ') {
            Some((ASKING, number)) => number.parse().map(Self::Asking).ok(),
            Some((OPEN, number)) => number.parse().map(Self::Open).ok(),
            _ => None,
        };
        mark.unwrap_or(Self::Spent)
    }

    /// Whether a takeover is pending: the stock orderer's chain is imported, and no group has continued it yet.
    #[must_use]
    pub const fn is_asking(mark: Option<Self>) -> bool {
        matches!(mark, Some(Self::Asking(_)))
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Asking(number) => write!(f, "{ASKING} {number}"),
            Self::Open(number) => write!(f, "{OPEN} {number}"),
            Self::Spent => f.write_str("removed"),
        }
    }
}

const ASKING: &str = "asking";
const OPEN: &str = "open";
