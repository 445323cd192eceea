//! What became of the chain of a channel that Fabric's own orderer left in the data folder.

use std::fmt;

/// How far the takeover of a stock orderer's chain has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// The ledger has the chain up to this block number, and the group is asked to continue after it.
    Asking(u64),
    /// The group has continued the chain. Stock orderers had ordered it up to this block number.
    Open(u64),
    /// The channel was removed since then, or restored or joined beside a longer chain. Its old files are not looked at again.
    Spent,
}

impl Mark {
    /// Unknown text counts as [`Self::Spent`], so that the chain is not taken over twice.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mark = match text.split_once(' ') {
            Some((ASKING, number)) => number.parse().map(Self::Asking).ok(),
            Some((OPEN, number)) => number.parse().map(Self::Open).ok(),
            _ => None,
        };
        mark.unwrap_or(Self::Spent)
    }

    /// Is the group still to be asked to continue the chain?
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
