//! Checks at start-up that a node's folders belong together.
//!
//! An unmounted volume or a wrong setting tends to affect every node alike, so no quorum corrects it. A node that went
//! on would consider itself new, and spoil the data that it still has.

/// What a node sees before it writes to its folders.
#[derive(Clone, Copy, Debug)]
pub struct Folders {
    /// Is there a file in the folder of join blocks and notes? Every start leaves one.
    pub has_joined: bool,
    /// Whether the data folder holds a group. A group is written there before its journal is created.
    pub has_groups: bool,
    pub journals: Journals,
    /// Whether there are traces of a stock orderer's chains, but the data folder lacks those chains.
    pub lacks_chains: bool,
}

/// Where a node finds journals outside its data folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Journals {
    /// There are no journals outside the data folder.
    Absent,
    /// In the folder that the settings name.
    Configured,
    /// Only in the folder that held the journals at the last start.
    LeftBehind,
}

/// What a node must have had, and does not find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// The groups that the journals belong to. Without their checkpoints the journals would count as damaged, and the
    /// groups would begin again.
    Groups,
    /// The journals of the node's groups. The node would create new ones, which would then pass for the latest.
    Journals,
    /// The node's notes, which keep a group from beginning again, and the promises that it has made.
    Joined,
    /// The stock orderer's chains to take over. A node without any channel would pass for ready.
    Chains,
}

impl Folders {
    /// Why the node must not start.
    #[must_use]
    pub const fn missing(self) -> Option<Missing> {
        match self {
            Self { has_groups: false, journals: Journals::Configured, .. } => Some(Missing::Groups),
            Self { has_groups: true, journals: Journals::LeftBehind, .. } => Some(Missing::Journals),
            Self { has_groups: true, has_joined: false, .. } => Some(Missing::Joined),
            // Only the first start needs the stock orderer's chains. Later the operator may delete them.
            Self { has_joined: false, lacks_chains: true, .. } => Some(Missing::Chains),
            _ => None,
        }
    }
}
