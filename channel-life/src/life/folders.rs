//! Whether the folders of a node that starts belong together.
//!
//! A volume that is not mounted, or a wrong setting, is the same at every node, so no quorum corrects it. A node that
//! went on would take itself for new, and spoil what it still has.

/// What a node sees before it writes to its folders.
#[derive(Clone, Copy, Debug)]
pub struct Folders {
    /// Is there a file in the folder of join blocks and notes? Every start leaves one.
    pub has_joined: bool,
    /// Does the data folder hold a group? That is written before the group's journal.
    pub has_groups: bool,
    /// The journals outside the data folder.
    pub journals: Journals,
    /// Is there a trace of chains of Fabric's orderer, and the data folder lacks them?
    pub lacks_chains: bool,
}

/// Where a node finds journals outside its data folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Journals {
    /// Nowhere.
    Absent,
    /// Where its settings say.
    Configured,
    /// Only where they were at its last start.
    LeftBehind,
}

/// What a node must have had, and does not find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// The groups of its journals. Without their checkpoints the journals count as damaged, and the groups begin again.
    Groups,
    /// The journals of its groups. It would begin new ones, which then pass for the latest.
    Journals,
    /// Its notes, which keep a group from beginning again, and its promises.
    Joined,
    /// The chains to take over. Without any channel it would pass for ready.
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
            // Later the operator may delete those chains.
            Self { has_joined: false, lacks_chains: true, .. } => Some(Missing::Chains),
            _ => None,
        }
    }
}
