//! Recognises the block of a disaster recovery (docs/internals/disaster-recovery.md).

use fabric_proto::common::Block;
use fabric_proto::metadata::{metadata_value, ordered_by, parse_signatures_slot};

/// Whether this is a config block that was signed in a recovery.
#[must_use]
pub fn is_by_recovery(block: &Block) -> bool {
    let signed = block.metadata.as_ref().and_then(|metadata| parse_signatures_slot(metadata).ok());
    signed
        .zip(block.header.as_ref())
        .is_some_and(|(signed, header)| signed.value == metadata_value(header.number, ordered_by(0)))
}
