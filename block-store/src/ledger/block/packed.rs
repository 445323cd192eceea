//! Packs a block for storage: repeated X.509 certificates become [references](replica_host::dictionary) to the first.
//!
//! ```text
//! the block's first 128 bytes | its length u32 | (pieces + 1) x offset u32 | pieces, packed
//! ```
//!
//! The first bytes hold the header, which can thus be read like that of a plain block. Each piece of [`PIECE_BYTES`]
//! can be unpacked alone. Offsets and references count from the block's first byte, so a block needs no other record,
//! and damage to one block spoils no other.

use std::ops::Range;

use bytes::{Buf as _, BufMut as _};
use replica_host::dictionary::{self, DEFINITION_BYTES_MAX, Packer, UnpackError, Unpacker};

use super::HEADER_FIELD_BYTES_MAX;

/// The size of the pieces in which a block is packed and sent. Blocks up to this size are never split.
///
/// This value is part of the disk format: a stored block does not say how long its pieces are.
pub const PIECE_BYTES: usize = 64 * 1024;

/// Compresses a block by replacing repeated X.509 certificates. `None` if that saves too little to be worth unpacking.
/// Also `None` if the block would shrink to less than a sixteenth: segment files are bounded by their stored bytes, and
/// a start unpacks all of the last one.
pub(in crate::ledger) fn pack(block: &[u8]) -> Option<Vec<u8>> {
    if block.len() > BLOCK_BYTES_MAX || !dictionary::has_certificate(block) {
        return None;
    }
    let (pieces, mut packer) = (block.chunks(PIECE_BYTES), Packer::default());
    let mut packed = Vec::with_capacity(block.len());
    packed.put_slice(block.get(..HEADER_FIELD_BYTES_MAX)?);
    packed.put_u32(block.len() as u32);
    packed.put_bytes(0, 4 * (pieces.len() + 1));
    let note_end = |packed: &mut Vec<u8>, index: usize| {
        let end = packed.len() as u32;
        (&mut packed[OFFSETS_AT + 4 * index..]).put_u32(end);
    };
    note_end(&mut packed, 0);
    for (index, piece) in pieces.enumerate() {
        if !packer.pack(piece, packed.len() as u64, &mut packed) {
            dictionary::pack_as_it_is(piece, &mut packed);
        }
        note_end(&mut packed, index + 1);
    }
    (block.len() / 16..block.len() - block.len() / 16).contains(&packed.len()).then_some(packed)
}

/// Restores the block that [`pack`] was given.
pub(in crate::ledger) fn unpack(packed: &[u8]) -> Result<Vec<u8>, UnpackError> {
    let mut source = Source::new(packed.len(), |range| Ok::<_, UnpackError>(&packed[range]));
    let length = source.number(HEADER_FIELD_BYTES_MAX)?;
    if length > BLOCK_BYTES_MAX {
        return Err(OUT_OF_RANGE);
    }
    let mut block = Vec::with_capacity(length);
    for index in 0..length.div_ceil(PIECE_BYTES) {
        source.append_piece(index, &mut block)?;
    }
    if block.len() == length { Ok(block) } else { Err(OUT_OF_RANGE) }
}

/// Unpacks the byte range `part` of a block. `read` returns any range of the packed form, which has `packed_bytes`
/// bytes.
pub(in crate::ledger) fn unpack_part<B: AsRef<[u8]>, E: From<UnpackError>>(
    part: Range<usize>,
    packed_bytes: usize,
    read: impl Fn(Range<usize>) -> Result<B, E>,
) -> Result<Vec<u8>, E> {
    let (mut source, mut bytes) = (Source::new(packed_bytes, read), Vec::new());
    for index in part.start / PIECE_BYTES..part.end.div_ceil(PIECE_BYTES) {
        source.append_piece(index, &mut bytes)?;
    }
    let skipped = part.start % PIECE_BYTES;
    if bytes.len() < skipped + part.len() {
        return Err(OUT_OF_RANGE.into());
    }
    bytes.truncate(skipped + part.len());
    bytes.drain(..skipped);
    Ok(bytes)
}

/// Reads the pieces of a packed (compressed) block from memory or from a file.
struct Source<R> {
    bytes: usize,
    read: R,
    unpacker: Unpacker,
}

impl<B: AsRef<[u8]>, E: From<UnpackError>, R: Fn(Range<usize>) -> Result<B, E>> Source<R> {
    fn new(bytes: usize, read: R) -> Self {
        Self { bytes, read, unpacker: Unpacker::default() }
    }

    fn range(&self, range: Range<usize>) -> Result<B, E> {
        if range.start <= range.end && range.end <= self.bytes { (self.read)(range) } else { Err(OUT_OF_RANGE.into()) }
    }

    fn number(&self, at: usize) -> Result<usize, E> {
        Ok(self.range(at..at + 4)?.as_ref().get_u32() as usize)
    }

    fn append_piece(&mut self, index: usize, output: &mut Vec<u8>) -> Result<(), E> {
        let (start, end) = (self.number(OFFSETS_AT + 4 * index)?, self.number(OFFSETS_AT + 4 * index + 4)?);
        let piece = self.range(start..end)?;
        if dictionary::unpacked_length(piece.as_ref())? > PIECE_BYTES {
            return Err(OUT_OF_RANGE.into());
        }
        let definition = |at: u64| {
            let at = at.min(end as u64) as usize;
            Ok((self.read)(at..end.min(at + DEFINITION_BYTES_MAX))?.as_ref().to_vec())
        };
        self.unpacker.unpack_from_file(piece.as_ref(), start as u64, output, definition)
    }
}

/// Longer blocks are stored unpacked, which bounds the memory needed to hold both forms of a block.
const BLOCK_BYTES_MAX: usize = 16 << 20;

const OFFSETS_AT: usize = HEADER_FIELD_BYTES_MAX + 4;

const OUT_OF_RANGE: UnpackError = UnpackError::Malformed("a length or an offset of a block is out of range");

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use bytes::Bytes;
    use fabric_proto::common::{Block, BlockData, BlockHeader};
    use fabric_proto::metadata::{block_metadata, signatures_slot};
    use prost::Message as _;
    use replica_host::disk::{Disk as _, MemDisk};

    use super::*;
    use crate::ledger::segment::segment_name;
    use crate::ledger::{BlockPieces, Ledger, LedgerOptions};

    /// Envelopes of three clients, with a stretch of more than a piece that has no certificate.
    fn block(number: u64, previous_hash: Bytes, envelopes: usize) -> Block {
        let envelope = |at: usize| match at {
            100 => Bytes::from(vec![7; 2 * PIECE_BYTES]),
            _ => {
                let text = (at % 3).to_string().repeat(750);
                format!("{at:300}-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n").into()
            }
        };
        Block {
            header: Some(BlockHeader { number, previous_hash, data_hash: vec![2; 32].into() }),
            data: Some(BlockData { data: (0..envelopes).map(envelope).collect() }),
            metadata: Some(block_metadata(0, Bytes::new(), Vec::new())),
        }
    }

    fn open(disk: &MemDisk) -> Ledger {
        let options = LedgerOptions { cache_bytes_max: 0, segment_bytes: 100_000 };
        Ledger::open_on(Arc::new(disk.clone()), Path::new("ledger"), options).unwrap()
    }

    #[test]
    fn plain_and_packed_blocks_of_one_ledger_are_read_alike_in_every_way() {
        let (disk, mut previous_hash, mut written) = (MemDisk::default(), Bytes::new(), Vec::new());
        for (is_packing, envelopes) in [(false, 20), (true, 1), (true, 300), (true, 20), (false, 20), (true, 50)] {
            let ledger = if is_packing { open(&disk).with_packing() } else { open(&disk) };
            let stored = || disk.list().unwrap().iter().map(|name| disk.content(name).unwrap().len()).sum::<usize>();
            let (number, before) = (ledger.height(), stored());
            let block = block(number, previous_hash, envelopes);
            previous_hash = block.header.as_ref().unwrap().hash().to_vec().into();
            ledger.append(number, block.encode_to_vec().into()).unwrap();
            assert_eq!(stored() - before < block.encoded_len() * 2 / 3, is_packing && envelopes > 1, "{number}");
            ledger.certify(number, signatures_slot(Bytes::from_static(b"value"), Vec::new())).unwrap();
            ledger.sync().unwrap();
            written.push(block);
            disk.crash();
        }
        let ledger = Arc::new(open(&disk));
        assert_eq!((ledger.certified_height(), ledger.links(5, 5).unwrap().len()), (6, 5));
        for (number, written) in (0..).zip(written) {
            let block = ledger.read(number).unwrap().unwrap();
            assert_eq!(block.data(), written.data.unwrap().encode_to_vec());
            let (message, mut pieces) = (block.message(), BlockPieces::of(Arc::clone(&ledger), &block));
            drop(block);
            assert_eq!(std::iter::from_fn(|| pieces.next_piece().unwrap()).collect::<Vec<_>>().concat(), message);
        }
        assert_eq!(versions(&disk), [1, 2, 2], "an earlier release stops at the head before a packed block");
    }

    #[test]
    fn a_stored_segment_of_version_2_opens_and_its_block_of_two_pieces_is_read_whole_and_in_parts() {
        let (disk, first) = (MemDisk::default(), block(0, Bytes::new(), 1));
        let second = block(1, first.header.as_ref().unwrap().hash().to_vec().into(), 62);
        let stored = std::fs::read("tests/data/ledger-2/blocks-000000.seg").unwrap();
        disk.plant(&segment_name(0), &stored);
        assert!(versions(&disk) == [2] && stored.len() < 1 << 16 && second.encoded_len() > 1 << 16);
        let ledger = Arc::new(open(&disk));
        for (number, written) in (0..).zip([first, second]) {
            let block = ledger.read(number).unwrap().unwrap();
            assert_eq!(block.encoded(), written.encode_to_vec());
            let (message, mut pieces) = (block.message(), BlockPieces::of(Arc::clone(&ledger), &block));
            drop(block);
            assert_eq!(std::iter::from_fn(|| pieces.next_piece().unwrap()).collect::<Vec<_>>().concat(), message);
        }
    }

    fn versions(disk: &MemDisk) -> Vec<u8> {
        (0..).map_while(|number| Some(disk.content(&segment_name(number))?[11])).collect()
    }

    #[test]
    fn opening_changes_no_format_and_an_empty_plain_segment_is_replaced() {
        let disk = MemDisk::default();
        let ledger = open(&disk).with_packing();
        assert_eq!(versions(&disk), [1]);
        ledger.append(0, block(0, Bytes::new(), 20).encode_to_vec().into()).unwrap();
        ledger.sync().unwrap();
        disk.crash();
        assert_eq!((open(&disk).height(), versions(&disk)), (1, vec![2]));
    }

    #[test]
    fn a_block_that_would_expand_more_than_sixteen_times_stays_plain() {
        let certificate = format!("-----BEGIN CERTIFICATE-----{}-----END CERTIFICATE-----", "A".repeat(3000));
        assert!(pack(certificate.repeat(10).as_bytes()).is_some());
        assert!(pack(certificate.repeat(20).as_bytes()).is_none());
    }

    #[test]
    fn damage_that_is_found_while_a_summary_is_written_leaves_none() {
        let (disk, first) = (MemDisk::default(), block(0, Bytes::new(), 100));
        let second = block(1, first.header.as_ref().unwrap().hash().to_vec().into(), 1);
        let ledger = open(&disk);
        ledger.append(0, first.encode_to_vec().into()).unwrap();
        ledger.append(1, second.encode_to_vec().into()).unwrap();
        let (_, full) = ledger.state().files.take_full().unwrap();
        disk.open("blocks-000000.seg").unwrap().write_at(1000, b"?").unwrap();
        assert!(ledger.read(0).unwrap_err().is_damage());
        ledger.store_summary(&disk, &full);
        assert!(disk.content("blocks-000000.idx").is_none());
    }

    #[test]
    fn damage_to_a_packed_block_spoils_no_other_and_is_found_again_after_its_segment_is_full() {
        let (disk, mut previous_hash) = (MemDisk::default(), Bytes::new());
        let ledger = open(&disk).with_packing();
        for (number, envelopes) in (0..).zip([20, 20, 300, 20]) {
            let block = block(number, previous_hash, envelopes);
            previous_hash = block.header.as_ref().unwrap().hash().to_vec().into();
            ledger.append(number, block.encode_to_vec().into()).unwrap();
            if number == 2 {
                disk.open("blocks-000000.seg").unwrap().write_at(1000, b"?").unwrap();
                assert!(ledger.read(0).unwrap_err().is_damage() && ledger.read(1).is_ok());
            }
        }
        ledger.sync().unwrap();
        let reopened = Ledger::open_on(Arc::new(disk.duplicate()), Path::new("ledger"), LedgerOptions::default());
        assert!(disk.content("blocks-000001.seg").is_some() && reopened.unwrap_err().is_damage());
    }

    #[test]
    fn any_part_is_unpacked_alone() {
        let block = block(0, Bytes::new(), 200).encode_to_vec();
        let packed = pack(&block).unwrap();
        let read = |part| unpack_part(part, packed.len(), |range| Ok::<_, UnpackError>(&packed[range]));
        for part in [0..10, PIECE_BYTES - 1..PIECE_BYTES + 1, 4 * PIECE_BYTES + 5..block.len(), 0..block.len()] {
            assert_eq!(read(part.clone()).unwrap(), block[part]);
        }
        assert!(read(block.len() - 1..block.len() + 1).is_err());
    }

    #[test]
    fn a_wrong_length_or_offset_and_a_missing_end_are_errors() {
        let packed = pack(&block(0, Bytes::new(), 70).encode_to_vec()).unwrap();
        for (at, bit) in (HEADER_FIELD_BYTES_MAX..OFFSETS_AT + 12).flat_map(|at| [(at, 1), (at, 0x80)]) {
            let mut changed = packed.clone();
            changed[at] ^= bit;
            assert!(unpack(&changed).is_err(), "byte {at}");
        }
        assert!((0..200).chain([packed.len() - 1]).all(|end| unpack(&packed[..end]).is_err()));
    }
}
