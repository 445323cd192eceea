//! Keeps blocks small enough to be stored and sent, whatever the batch size allows. Fabric has no such rule.
//!
//! Every new group begins at level 1, so the rule must help there too. Below level 5 it touches only cuts that earlier
//! releases could not store, and so changes no chain that exists.

use bytes::Bytes;

use super::{Cuts, Cutter};
use crate::level::Level;
use crate::limits::BLOCK_DATA_BYTES_MAX;

impl Cutter<Bytes> {
    /// Closes the open cut if an envelope of this size would make it too large. It may become several blocks.
    pub(crate) fn make_room(&mut self, level: Level, size: u64) -> Cuts<Bytes> {
        let (bytes, entries) = (self.bytes + size, self.open.len() as u64 + 1);
        let is_full = if level >= Level::GUARDED {
            // The entry, its payload and its signature each have a head.
            bytes + entries * 3 * HEAD_BYTES_MAX > u64::from(BLOCK_DATA_BYTES_MAX)
        } else {
            // The heads of the entry and of its payload have two bytes at least.
            bytes + entries * 4 > FORMER_RECORD_BYTES_MAX
        };
        if is_full { self.on_timeout().into_iter().flat_map(split).collect() } else { Cuts::new() }
    }
}

fn split(entries: Vec<Bytes>) -> Cuts<Bytes> {
    let (mut blocks, mut room) = (Cuts::<Bytes>::new(), 0);
    for entry in entries {
        let bytes = entry.len() as u64 + HEAD_BYTES_MAX;
        match blocks.last_mut() {
            Some(block) if bytes <= room => block.push(entry),
            _ => {
                blocks.push(vec![entry]);
                room = BLOCK_DATA_BYTES_MAX.into();
            }
        }
        room = room.saturating_sub(bytes);
    }
    blocks
}

/// The tag and the length of a protobuf field below 256 MiB.
const HEAD_BYTES_MAX: u64 = 5;

/// The largest block that releases without level 5 store.
const FORMER_RECORD_BYTES_MAX: u64 = (100 << 20) + (64 << 10);
