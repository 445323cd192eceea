//! The index file of a full segment, which spares a start from reading the segment.
//!
//! `blocks-NNNNNN.idx` is written once the segment is full. It names the segment's salt and length, so it cannot be
//! mistaken for that of another segment. If it is missing, torn or stale, the segment is read instead; so it is not
//! synced. A read that finds damage removes the segment's summary, and the next start verifies every byte.
//!
//! ```text
//! magic, u32 version, salt, u64 bytes of the segment
//! u8 whether there are blocks {[32] header hash before the first, [32] header hash of the last; zeros if none}
//! u32 count {u8 kind, u64 number, u32 offset, u32 len}, u32 crc32c of everything before
//! ```

use bytes::{Buf, BufMut};
use fabric_proto::block::Tip;
use replica_host::disk::{Disk, DiskError};

use super::block::decode_header;
use super::index::Index;
use super::segment::{Head, Kind, Position, Record, SALT_BYTES};

/// The content of a segment's index file: the kind, block number and position of each block and certificate, in order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    blocks: Option<Ends>,
    records: Vec<(Kind, u64, Position)>,
}

/// The previous hash of a segment's first block, and the header hash of its last. They link the segment to its
/// neighbours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ends {
    previous_hash: [u8; 32],
    last_hash: [u8; 32],
}

impl Summary {
    /// Adds the next record of the segment.
    pub fn note(&mut self, record: &Record, position: Position) {
        if record.kind == Kind::Synced {
            return;
        }
        if record.kind == Kind::Block
            && let Ok(header) = decode_header(&record.payload)
        {
            let last_hash = header.hash();
            // Block 0 has no previous hash, and gets zeros.
            let previous_hash = || header.previous_hash[..].try_into().unwrap_or_default();
            self.blocks.get_or_insert_with(|| Ends { previous_hash: previous_hash(), last_hash }).last_hash = last_hash;
        }
        self.records.push((record.kind, record.number, position));
    }

    /// Adds the segment's records to the ledger's in-memory `index`, except those of pruned blocks. Returns false, and
    /// changes nothing, if they do not continue that index.
    pub fn enter(&self, index: &mut Index) -> bool {
        let (first, mut height) = (index.first(), index.height());
        let records = || self.records.iter().filter(|(_, number, _)| *number >= first);
        for (kind, number, _) in records() {
            let fits = if *kind == Kind::Block { *number == height } else { *number < height };
            if !fits {
                return false;
            }
            height += u64::from(*kind == Kind::Block);
        }
        let previous_hash = index.tip().map_or([0; 32], |tip| tip.header_hash);
        let is_whole = self.records.iter().all(|(kind, number, _)| *kind != Kind::Block || *number >= first);
        if is_whole && self.blocks.is_some_and(|ends| ends.previous_hash != previous_hash) {
            return false;
        }
        let ends = self.blocks.filter(|_| height > index.height());
        for (kind, number, position) in records() {
            match kind {
                Kind::Block => index.push(*position),
                _ => index.certify(*number, *position),
            }
        }
        if let Some(ends) = ends {
            index.set_tip(Tip { number: height - 1, header_hash: ends.last_hash });
        }
        true
    }

    /// Writes the `.idx` file for the segment with this header and a length of `segment_bytes`.
    pub fn store(&self, disk: &dyn Disk, head: &Head, segment_bytes: u64) -> Result<(), DiskError> {
        let name = name(head.number);
        disk.remove(&name)?;
        disk.create(&name)?.write_at(0, &self.encode(head, segment_bytes))
    }

    /// Reads the `.idx` file of the segment with this header and length. `None` if it is missing, damaged or stale.
    pub fn load(disk: &dyn Disk, head: &Head, segment_bytes: u64) -> Option<Self> {
        let file = disk.open(&name(head.number)).ok()?;
        let mut bytes = vec![0; usize::try_from(file.len().ok()?).ok().filter(|len| *len <= BYTES_MAX)?];
        file.read_at(0, &mut bytes).ok()?;
        Self::decode(&bytes, head, segment_bytes)
    }

    fn encode(&self, head: &Head, segment_bytes: u64) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEAD_BYTES + ENDS_BYTES + self.records.len() * ENTRY_BYTES + 8);
        out.put_slice(MAGIC);
        out.put_u32(VERSION);
        out.put_slice(&head.salt);
        out.put_u64(segment_bytes);
        out.put_u8(self.blocks.is_some().into());
        let Ends { previous_hash, last_hash } =
            self.blocks.unwrap_or(Ends { previous_hash: [0; 32], last_hash: [0; 32] });
        out.put_slice(&previous_hash);
        out.put_slice(&last_hash);
        out.put_u32(self.records.len() as u32);
        for (kind, number, Position { offset, len, .. }) in &self.records {
            out.put_u8(*kind as u8);
            out.put_u64(*number);
            out.put_u32(*offset);
            out.put_u32(*len);
        }
        out.put_u32(crc32c::crc32c(&out));
        out
    }

    fn decode(bytes: &[u8], head: &Head, segment_bytes: u64) -> Option<Self> {
        let (content, mut checksum) = bytes.split_last_chunk::<4>().map(|(content, last)| (content, &last[..]))?;
        if content.len() < HEAD_BYTES + ENDS_BYTES + 4 || checksum.get_u32() != crc32c::crc32c(content) {
            return None;
        }
        let mut rest = content.strip_prefix(MAGIC)?;
        if rest.get_u32() != VERSION || rest.strip_prefix(&head.salt)?.get_u64() != segment_bytes {
            return None;
        }
        rest.advance(SALT_BYTES + 8);
        let has_blocks = rest.get_u8() == 1;
        let mut ends = Ends { previous_hash: [0; 32], last_hash: [0; 32] };
        rest.copy_to_slice(&mut ends.previous_hash);
        rest.copy_to_slice(&mut ends.last_hash);
        let count = rest.get_u32() as usize;
        if rest.len() != count.checked_mul(ENTRY_BYTES)? {
            return None;
        }
        let mut records = Vec::with_capacity(count);
        while rest.has_remaining() {
            let kind = if rest.get_u8() == Kind::Block as u8 { Kind::Block } else { Kind::Certificate };
            let number = rest.get_u64();
            let position = Position { segment: head.number, offset: rest.get_u32(), len: rest.get_u32() };
            if u64::from(position.offset) + u64::from(position.len) > segment_bytes {
                return None;
            }
            records.push((kind, number, position));
        }
        let holds_blocks = records.iter().any(|(kind, ..)| *kind == Kind::Block);
        (has_blocks == holds_blocks).then_some(Self { blocks: has_blocks.then_some(ends), records })
    }
}

/// Deletes a segment's `.idx` file, so that the next start reads and verifies the segment itself.
pub(super) fn forget(disk: &dyn Disk, segment: u32) -> Result<(), DiskError> {
    disk.remove(&name(segment))
}

fn name(segment: u32) -> String {
    format!("blocks-{segment:06}.idx")
}

const MAGIC: &[u8; 8] = b"ordindex";
const VERSION: u32 = 1;
const HEAD_BYTES: usize = 8 + 4 + SALT_BYTES + 8;
const ENDS_BYTES: usize = 1 + 2 * 32;
const ENTRY_BYTES: usize = 1 + 8 + 4 + 4;
/// The size limit of a segment's `.idx` file. Enough for the fullest segment, since even the smallest record is longer
/// than its index entry.
const BYTES_MAX: usize = 2 * crate::limits::LEDGER_SEGMENT_BYTES as usize;
