//! When a node continues a chain that Fabric's orderers have left, and after which block.
//!
//! Stock orderers do not all stop at the same block, and a block that one of them has may have reached peers. So a node
//! fetches the later blocks of the other members before it votes.

use std::fmt::Display;

use fabric_proto::block::Tip;
use mod_smart::{View, Voters};

use crate::notes::Mark;

/// Whether a starting node copies a channel's blocks from the stock orderer's files.
#[must_use]
pub const fn imports(mark: Option<Mark>, is_joined: bool) -> bool {
    match mark {
        None => !is_joined,
        // Import again while no group has continued the chain: the stock orderer may have been started once more, and
        // have added blocks.
        Some(Mark::Asking(_)) => true,
        Some(Mark::Open(_) | Mark::Spent) => false,
    }
}

/// Whether a write-ahead log of Fabric's orderer is all that a node knows of a channel that it does not list. The
/// blocks may be on a volume that is missing. But Fabric also keeps the log of a channel that it removes, so this is no
/// failure.
#[must_use]
pub const fn knows_only_the_log(mark: Option<Mark>, is_removed: bool) -> bool {
    mark.is_none() && !is_removed
}

/// The message for the operator about a write-ahead log whose blocks were not found.
#[must_use]
pub fn describe_log(log: impl Display) -> String {
    format!(
        "Fabric's orderer has left the write-ahead log {log}, but no blocks of that channel were found to take over. Mount \
         their volume or correct FileLedger.Location, and restart. Move that log away only if the channel was removed \
         for good, or to join a chain that a quorum of other nodes has taken over \
         (docs/migrate-from-fabric.md#if-a-chain-is-missing)"
    )
}

/// Tracks which members have told this node, during a takeover, how far their stock orderer's chain goes. The wait has
/// no timeout, because a silent member may have a block that peers have committed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wait {
    heard: Voters,
}

impl Wait {
    /// The members that must still answer before this node votes to continue the chain after its newest block. `level`
    /// holds this node and the members that have just shown that they have no later block. `absent` holds those that
    /// the operator has given up.
    pub fn awaited(&mut self, view: &View, level: Voters, absent: Voters) -> Voters {
        self.heard = self.heard.iter().chain(level.iter()).collect();
        view.replicas().filter(|member| !self.heard.contains(*member) && !absent.contains(*member)).collect()
    }
}

/// Whether a group that has begun to order after the block `opened` orders our chain, which came to that group with the
/// block `founded_at`. A chain that was taken over from stock orderers may have been opened after any later block.
/// `stored` is the hash of our block with the number of `opened`, if we have it.
#[must_use]
pub fn continues(founded_at: Tip, opened: Tip, stored: Option<[u8; 32]>) -> bool {
    opened == founded_at || opened.number > founded_at.number && stored.is_none_or(|hash| hash == opened.header_hash)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::GroupId;

    use super::*;

    #[test]
    fn a_member_is_awaited_until_it_has_answered_once_or_is_named_absent() {
        let (view, mut wait) = (View::flat(GroupId([1; 32]), 4).unwrap(), Wait::default());
        let mut awaited = |level, absent| wait.awaited(&view, Voters::from_bits(level), Voters::from_bits(absent));
        assert_eq!(awaited(0b0111, 0), Voters::from_bits(0b1000));
        assert_eq!(awaited(0b0001, 0b0100), Voters::from_bits(0b1000), "another one is named");
        assert_eq!(awaited(0b0001, 0b1000), Voters::NONE);
        assert_eq!(awaited(0b1001, 0), Voters::NONE);
    }
}
