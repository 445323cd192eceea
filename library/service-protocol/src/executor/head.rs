//! The part of the replicated state that the library keeps beside the service's own.

use mod_smart::InstanceId;

use super::clock::Clock;
use super::replies::Replies;
use crate::folder::Folders;
use crate::membership::Membership;

/// The replicated state apart from the service's own.
#[derive(Clone, Debug)]
pub(super) struct Head {
    pub(super) membership: Membership,
    /// The last executed instance of this membership's group.
    pub(super) delivered: InstanceId,
    /// How many operations the service has executed.
    pub(super) position: u64,
    pub(super) clock: Clock,
    pub(super) replies: Replies,
    /// The random id of the last data folder that each member is known to have had.
    pub(super) folders: Folders,
}
