//! Sends a block in pieces.
//!
//! Each piece is read when the one before it is written, so a client that takes hours holds one piece in memory, not
//! the block.

use std::sync::Arc;

use bytes::Bytes;

use super::block::StoredBlock;
use super::block::packed::PIECE_BYTES;
use super::block::response::message_head;
use super::error::LedgerError;
use super::files;
use super::state::Ledger;

/// The part of one block's Deliver response that has not been sent yet. It is read piece by piece.
#[derive(Debug)]
pub struct BlockPieces {
    ledger: Arc<Ledger>,
    number: u64,
    /// How many bytes of the block's fields `header` and `data` have been returned. `None` until the gRPC framing
    /// before them has been returned.
    given: Option<usize>,
    front_len: usize,
    /// The first and the last piece of the response: the gRPC framing before the block, and the block's field
    /// `metadata`.
    ends: [Option<Bytes>; 2],
}

impl BlockPieces {
    /// Starts at the first byte of the Deliver response for `block`, which must be in `ledger`.
    #[must_use]
    pub fn of(ledger: Arc<Ledger>, block: &StoredBlock) -> Self {
        let (front, back) = block.fields();
        let ends = [message_head(front.len() + back.len()), Bytes::copy_from_slice(back)].map(Some);
        Self { ledger, number: block.number, given: None, front_len: front.len(), ends }
    }

    /// The next piece; `None` after the last. May read a file.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, LedgerError> {
        let Some(given) = self.given else {
            self.given = Some(0);
            return Ok(self.ends[0].take());
        };
        if given == self.front_len {
            return Ok(self.ends[1].take());
        }
        let piece = self.ledger.read_front(self.number, given, PIECE_BYTES.min(self.front_len - given))?;
        self.given = Some(given + piece.len());
        Ok(Some(piece))
    }
}

impl Ledger {
    /// Reads `len` bytes from offset `start` of a block's encoded header and data. The checksum is not verified, so the
    /// block must have been read whole before.
    fn read_front(&self, number: u64, start: usize, len: usize) -> Result<Bytes, LedgerError> {
        if let Some(block) = self.cached(number) {
            return Ok(Bytes::copy_from_slice(&block.fields().0[start..start + len]));
        }
        let mut state = self.state();
        let height = state.index.height();
        let entry = state.index.find(number).ok_or(LedgerError::NotStored { number, height })?;
        let (file, path) = state.files.file(entry.block.segment)?;
        drop(state);
        files::read_part_at(&*file, &path, entry.block, start, len)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::common::{Block, BlockData, BlockHeader};
    use fabric_proto::metadata::{block_metadata, signatures_slot};
    use prost::Message;

    use super::*;
    use crate::ledger::LedgerOptions;

    #[test]
    fn the_pieces_are_the_message_whether_or_not_the_block_is_in_memory() {
        let dir = tempfile::tempdir().unwrap();
        for cache_bytes_max in [0, 1 << 20] {
            let path = dir.path().join(cache_bytes_max.to_string());
            let ledger = Ledger::open_with(&path, LedgerOptions { cache_bytes_max, ..LedgerOptions::default() });
            let ledger = Arc::new(ledger.unwrap());
            let mut previous_hash = Bytes::new();
            for number in 0..2 {
                let header = BlockHeader { number, previous_hash, data_hash: vec![2; 32].into() };
                previous_hash = header.hash().to_vec().into();
                let content: Vec<u8> = (0..200_000).map(|at| (at % 251) as u8).collect();
                let block = Block {
                    header: Some(header),
                    data: Some(BlockData { data: vec![content.into()] }),
                    metadata: Some(block_metadata(0, Bytes::new(), Vec::new())),
                };
                ledger.append(number, block.encode_to_vec().into()).unwrap();
            }
            ledger.certify(1, signatures_slot(Bytes::from_static(b"value"), Vec::new())).unwrap();
            let block = ledger.read(1).unwrap().unwrap();
            let (message, mut pieces) = (block.message(), BlockPieces::of(Arc::clone(&ledger), &block));
            drop(block);
            assert_eq!(ledger.cached(1).is_some(), cache_bytes_max > 0);
            let pieces: Vec<Bytes> = std::iter::from_fn(|| pieces.next_piece().unwrap()).collect();
            assert!(pieces.iter().all(|piece| piece.len() <= PIECE_BYTES) && pieces.len() == 6);
            assert_eq!(pieces.concat(), message);
        }
    }
}
