//! Splits the envelopes cut for one block if they are too large to be stored or sent. Fabric has no such rule.
//!
//! Every new group begins at rule level 1, so the splitting must help there too. Below level 5 it touches only cuts
//! that earlier releases could not store, and so changes no chain in their ledgers.

use bytes::Bytes;

use crate::cutter::Cuts;
use crate::legacy;
use crate::level::Level;
use crate::limits::BLOCK_DATA_BYTES_MAX;

/// Turns each list of envelopes that the block cutter produced into the data of one block, or of several if it is too
/// large for one.
pub(super) fn split(level: Level, cuts: Cuts<Bytes>) -> Cuts<Bytes> {
    let bytes_max =
        if level.allows_oversized_blocks() { legacy::BLOCK_DATA_BYTES_MAX } else { BLOCK_DATA_BYTES_MAX as usize };
    let fits = |cut: &Vec<Bytes>| cut.iter().map(encoded_len).sum::<usize>() <= bytes_max;
    if cuts.iter().all(fits) {
        return cuts;
    }
    cuts.into_iter().flat_map(|cut| if fits(&cut) { vec![cut] } else { fill_blocks(cut) }).collect()
}

fn fill_blocks(entries: Vec<Bytes>) -> Cuts<Bytes> {
    let (mut blocks, mut room) = (Cuts::<Bytes>::new(), 0);
    for entry in entries {
        let bytes = encoded_len(&entry);
        match blocks.last_mut() {
            Some(block) if bytes <= room => block.push(entry),
            _ => {
                blocks.push(vec![entry]);
                room = BLOCK_DATA_BYTES_MAX as usize;
            }
        }
        room = room.saturating_sub(bytes);
    }
    blocks
}

/// The bytes that an entry takes in a block, including its protobuf tag and length.
fn encoded_len(entry: &Bytes) -> usize {
    1 + prost::length_delimiter_len(entry.len()) + entry.len()
}
