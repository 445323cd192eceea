//! The digests of the envelopes that a chain has ordered last: the first duplicate filter of its new group.
//!
//! They may lie in tens of thousands of blocks. A rehearsal or a trial reads those ahead, while clients do not wait.

use std::path::Path;

use anyhow::Context as _;
use block_store::ledger::{Ledger, Tip};
use blockcutter::limits::ORDERED_DIGESTS_MAX;
use blockcutter::ordered::{EnvelopeDigest, OrderedDigests};
use fabric_proto::common::Block;
use prost::Message as _;
use replica_host::disk::private;
use sha2::{Digest as _, Sha256};

/// The digests of the last envelopes of a chain, up to a certain block.
#[derive(Debug)]
pub(crate) struct Recent {
    /// The header hash of the last block whose envelopes are included. It identifies the whole chain up to there.
    header_hash: [u8; 32],
    newest_first: Vec<EnvelopeDigest>,
    /// How many blocks had to be read for this list. Blocks whose digests were already known do not count.
    pub(super) blocks_read: u64,
}

#[derive(Debug, thiserror::Error)]
#[error("block {0} is pruned")]
pub(super) struct Pruned(u64);

impl Recent {
    /// Reads the recent envelopes for a group of `members`. Stops at the block of `known`, if the chain has that block.
    pub(crate) fn read(ledger: &Ledger, tip: Tip, members: usize, known: Option<Self>) -> anyhow::Result<Self> {
        let (mut newest_first, mut blocks_read) = (Vec::new(), 0);
        for number in (1..=tip.number).rev() {
            anyhow::ensure!(!ledger.is_pruned(number), Pruned(number));
            // In a group of one, skip a damaged block: the vote need match no other, and nobody could supply the block.
            if members == 1 && ledger.read_if_intact(number)?.is_none() {
                continue;
            }
            let stored = ledger.read(number)?.with_context(|| format!("block {number} is not in the ledger"))?;
            if let Some(known) = known.as_ref().filter(|known| known.header_hash == stored.header.hash()) {
                newest_first.extend(&known.newest_first);
                break;
            }
            let block = Block::decode(stored.encoded())?;
            blocks_read += 1;
            newest_first
                .extend(block.entries().iter().rev().map(|envelope| EnvelopeDigest::from(Sha256::digest(envelope))));
            if newest_first.len() >= ORDERED_DIGESTS_MAX {
                break;
            }
        }
        newest_first.truncate(ORDERED_DIGESTS_MAX);
        Ok(Self { header_hash: tip.header_hash, newest_first, blocks_read })
    }

    /// The digests, oldest first and without duplicates. A chain that Fabric's orderers wrote may hold an envelope
    /// twice.
    pub(super) fn ordered(self) -> Vec<EnvelopeDigest> {
        let mut ordered = OrderedDigests::default();
        for digest in self.newest_first.into_iter().rev() {
            ordered.insert(digest);
        }
        ordered.iter().copied().collect()
    }

    /// Reads the digests that [`Self::save`] wrote. `None` if the file is missing or damaged.
    pub(crate) fn load(file: &Path) -> Option<Self> {
        let bytes = std::fs::read(file).ok()?;
        let (checksum, content) = bytes.split_first_chunk::<32>()?;
        let ([header_hash, digests @ ..], []) = content.as_chunks::<32>() else { return None };
        (Sha256::digest(content)[..] == checksum[..]).then(|| Self {
            header_hash: *header_hash,
            newest_first: digests.to_vec(),
            blocks_read: 0,
        })
    }

    /// Writes a checksum, the header hash and the digests to a file.
    pub(crate) fn save(&self, file: &Path) -> anyhow::Result<()> {
        let content = [&self.header_hash[..], self.newest_first.as_flattened()].concat();
        let written = private::write(file, [&Sha256::digest(&content)[..], &content].concat());
        written.map_err(|error| anyhow::Error::new(error).context(file.display().to_string()))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::execution::catch_up::tests::world::World;

    #[test]
    fn what_was_read_ahead_is_used_only_if_it_is_whole_and_of_this_chain() {
        let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
        let (ledger, file) = (world.ledger(), folder.path().join("digests"));
        world.grow(&ledger, 6, 6);
        let tip = |number| Tip { number, header_hash: ledger.read(number).unwrap().unwrap().header.hash() };
        let read = |number, known| Recent::read(&ledger, tip(number), 4, known).unwrap();
        read(3, None).save(&file).unwrap();
        assert_eq!(read(5, Recent::load(&file)).ordered(), read(5, None).ordered());

        let marked = |header_hash| Some(Recent { header_hash, newest_first: vec![[7; 32]], blocks_read: 0 });
        assert_eq!(read(5, marked(tip(3).header_hash)).ordered()[0], [7; 32], "blocks before it are not read");
        assert_eq!(read(5, marked([1; 32])).ordered(), read(5, None).ordered());

        let mut bytes = std::fs::read(&file).unwrap();
        bytes[70] ^= 1;
        std::fs::write(&file, bytes).unwrap();
        assert!(Recent::load(&file).is_none());
    }
}
