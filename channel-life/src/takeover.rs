//! When a node continues a chain that Fabric's orderers have left, and after which block.
//!
//! They do not all stop at the same block, and a block that one of them has may have reached peers. So a node fetches the later
//! blocks of the other members before it votes.

use std::fmt::Display;
use std::time::Duration;

use fabric_proto::block::Tip;
use mod_smart::{View, Voters};

use crate::notes::Mark;

/// Whether a node that starts copies the old files of a channel.
#[must_use]
pub const fn imports(mark: Option<Mark>, is_joined: bool) -> bool {
    match mark {
        None => !is_joined,
        // As long as nothing was ordered here, the old orderer may have been started once more.
        Some(Mark::Asking(_)) => true,
        Some(Mark::Open(_) | Mark::Spent) => false,
    }
}

/// Whether a write-ahead log of Fabric's orderer is all that a node knows of a channel that it does not list. The blocks
/// may be on a volume that is missing. But Fabric also keeps the log of a channel that it removes, so this is no failure.
#[must_use]
pub const fn knows_only_the_log(mark: Option<Mark>, is_removed: bool) -> bool {
    mark.is_none() && !is_removed
}

/// What the operator is told of such a log.
#[must_use]
pub fn describe_log(log: impl Display) -> String {
    format!(
        "Fabric's orderer has left the write-ahead log {log}, but no blocks of that channel were found to take over. Mount \
         their volume or correct FileLedger.Location, and restart. Move that log away only if the channel was removed \
         for good, or to join a chain that a quorum of other nodes has taken over \
         (docs/migrate-from-fabric.md#if-a-chain-is-missing)"
    )
}

/// The wait for the other members' newest blocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wait {
    quorum_since: Option<Duration>,
}

impl Wait {
    /// Whether to vote for our newest block. `level` are the members that have no later one, with this node. Once they are a
    /// quorum, the others are awaited for a while: longer if `copying` took long here, because they may have slower disks.
    pub fn is_over(&mut self, now: Duration, view: &View, level: Voters, copying: Duration) -> bool {
        self.quorum_since = view.is_quorum(level).then(|| self.quorum_since.unwrap_or(now));
        view.is_everybody(level) || self.quorum_since.is_some_and(|since| now > since + SILENCE_MAX + copying * 3)
    }
}

/// Whether a group that `opened` a chain after that block orders ours, whose span begins after `founded_at`. One that was
/// taken over may have been opened after any later block. `stored` is the hash of our block of that number, if it is here.
#[must_use]
pub fn continues(founded_at: Tip, opened: Tip, stored: Option<[u8; 32]>) -> bool {
    opened == founded_at || opened.number > founded_at.number && stored.is_none_or(|hash| hash == opened.header_hash)
}

const SILENCE_MAX: Duration = Duration::from_secs(60);
