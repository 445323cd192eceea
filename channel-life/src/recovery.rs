//! Which group a disaster recovery leads to (docs/internals/disaster-recovery.md).
//!
//! The nodes are stopped, so the group cannot be tried as before a move. It has to be one that never existed: any other may have
//! lost the same disks, or be given up in this very recovery for another channel.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::sync::Arc;

use fabric_channel::ChannelConfig;
use fabric_proto::common::Block;
use fabric_proto::metadata::{metadata_value, ordered_by, parse_signatures_slot};
use mod_smart::GroupId;

use crate::notes::Notes;

/// The groups that a node knows to have existed.
#[derive(Clone, Debug, Default)]
pub struct Past {
    /// Its notes.
    pub notes: Arc<Notes>,
    /// Those that it has given up, and those that the chains of this recovery name, by the ids of their members.
    pub members: BTreeSet<GroupId>,
}

impl Past {
    /// Whether the group with this id and this id of its members is among them.
    #[must_use]
    pub fn has(&self, (group, members): (GroupId, GroupId)) -> bool {
        self.notes.has_begun(group) || self.members.contains(&members)
    }

    /// The lowest incarnation that leads from this configuration to a new group, and is not below one that another node has
    /// `drafted`: that node may know groups that this one does not. `ids_of` tells where an incarnation leads.
    ///
    /// # Errors
    /// Those of `ids_of`.
    pub fn next_incarnation<E>(
        &self,
        config: &ChannelConfig,
        drafted: Option<NonZeroU32>,
        ids_of: impl Fn(NonZeroU32) -> Result<(GroupId, GroupId), E>,
    ) -> Result<Option<NonZeroU32>, E> {
        let now = config.orderer_capabilities().incarnation().map_or(0, NonZeroU32::get);
        for incarnation in
            (now.max(drafted.map_or(0, |it| it.get() - 1))..=u32::MAX).skip(1).filter_map(NonZeroU32::new)
        {
            if !self.has(ids_of(incarnation)?) {
                return Ok(Some(incarnation));
            }
        }
        Ok(None)
    }
}

/// Whether this is a config block that was signed in a recovery.
#[must_use]
pub fn is_by_recovery(block: &Block) -> bool {
    let signed = block.metadata.as_ref().and_then(|metadata| parse_signatures_slot(metadata).ok());
    signed
        .zip(block.header.as_ref())
        .is_some_and(|(signed, header)| signed.value == metadata_value(header.number, ordered_by(0)))
}
