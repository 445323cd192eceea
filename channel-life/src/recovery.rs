//! Which group a disaster recovery leads to (docs/internals/disaster-recovery.md).
//!
//! The nodes are stopped, so the group cannot be tried as before a move. It has to be one that never existed: any other may have
//! lost the same disks, or be given up in this very recovery for another channel.

use std::num::NonZeroU32;

use fabric_channel::recovery::ChainEnd;
use fabric_proto::common::Block;
use fabric_proto::metadata::{metadata_value, ordered_by, parse_signatures_slot};

/// The incarnation of a recovery that is drafted at this time. None if there is no higher one.
///
/// The disks that knew which numbers are taken may be the lost ones, so it is the time itself, which no earlier move has used.
#[must_use]
pub fn incarnation(end: &ChainEnd, now_unix_s: u64) -> Option<NonZeroU32> {
    let next = end.next_incarnation()?;
    Some(u32::try_from(now_unix_s).ok().and_then(NonZeroU32::new).map_or(next, |time| time.max(next)))
}

/// Whether this is a config block that was signed in a recovery.
#[must_use]
pub fn is_by_recovery(block: &Block) -> bool {
    let signed = block.metadata.as_ref().and_then(|metadata| parse_signatures_slot(metadata).ok());
    signed
        .zip(block.header.as_ref())
        .is_some_and(|(signed, header)| signed.value == metadata_value(header.number, ordered_by(0)))
}
