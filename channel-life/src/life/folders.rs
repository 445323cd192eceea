//! Checks at start-up that a node's folders belong together.
//!
//! An unmounted volume or a wrong setting tends to affect every node alike, so no quorum corrects it. A node that went
//! on would consider itself new, and spoil the data that it still has.

/// What a starting node finds in its data and journal folders, before it writes to them.
#[derive(Clone, Copy, Debug)]
pub struct Folders {
    /// Whether the folder of join blocks and of the node's notes has any file. Every start leaves one there.
    pub has_joined: bool,
    /// Whether the data folder has the files of any ordering group. They are written before the group's journal is
    /// created.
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
    /// There are journals in the separate folder that the settings name.
    Configured,
    /// There are journals only in the folder that held them at the last start, which the settings no longer name.
    LeftBehind,
}

/// Data that a starting node must have had and does not find, so that it refuses to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// The folders of the groups that the journals belong to are missing. Without their checkpoints the journals would
    /// count as damaged, and the groups would begin again.
    Groups,
    /// The journals of the node's groups are missing. The node would create new ones, which would then pass for the
    /// latest.
    Journals,
    /// The folder of join blocks and notes is missing. It records which groups must not begin again, and the promises
    /// that the node has made.
    Joined,
    /// The stock orderer's chains, which the node is to take over, are missing. A node without any channel would report
    /// itself ready.
    Chains,
}

impl Folders {
    /// The missing data because of which the node must not start, if any.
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
