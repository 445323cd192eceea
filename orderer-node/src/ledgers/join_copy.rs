//! Finds the block in a ledger that a damaged file `joined/<channel>.block` was a copy of.
//!
//! The ledger's copy is trusted, because its records have checksums, which the file lacks, and it was checked against
//! the file at the join.

use block_store::ledger::Ledger;
use bytes::Bytes;
use fabric_proto::block::data_hash;
use fabric_proto::common::Block;
use prost::Message as _;

/// The ledger's copy of a join block whose file is damaged. `None` if the file is intact, or the ledger does not have
/// the block. Reads files.
pub(super) fn replacement(file: &Bytes, ledger: &Ledger) -> Option<Bytes> {
    let stored = |number| Some(ledger.read(number).ok()??).filter(|block| block.config).map(|block| block.encoded());
    let named = Block::decode(file.clone()).ok().and_then(|block| block.header).map(|header| header.number);
    let mut candidates = std::iter::once(0).chain(named.filter(|number| *number > 0)).filter_map(stored);
    candidates.find(|stored| is_damaged_copy(file, stored))
}

fn is_damaged_copy(file: &Bytes, stored: &Bytes) -> bool {
    let (ours, theirs) = (Block::decode(file.clone()).unwrap_or_default(), Block::decode(stored.clone()));
    let Some((theirs, header)) = theirs.ok().and_then(|mut block| block.header.take().map(|it| (block, it))) else {
        return false;
    };
    if ours.entries() == theirs.entries() {
        // Compare all bytes only for block 0. The signatures of a later block differ from node to node.
        return ours.header.as_ref() != Some(&header) || header.number == 0 && file != stored;
    }
    if ours.header.as_ref().is_some_and(|header| header.data_hash == data_hash(ours.entries())[..]) {
        return false;
    }
    // Accept block 0 as the original only if most bytes are equal. It must not replace a later join block, which alone
    // vouches for the ledger until that has reached it. Block 0 has a shorter header, so its bytes do not line up with
    // a later block's.
    let same = file.iter().zip(stored).filter(|(ours, theirs)| ours == theirs).count();
    ours.header == Some(header.clone()) || header.number == 0 && 2 * same > file.len().max(COMPARED_BYTES_MIN)
}

const COMPARED_BYTES_MIN: usize = 128;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::execution::catch_up::tests::world::World;

    #[test]
    fn only_damage_of_the_same_block_is_replaced() {
        let ledger = World::new().ledger();
        let genesis = ledger.read(0).unwrap().unwrap().encoded();
        let damaged = |bytes: &[u8], at: usize| {
            let mut bytes = bytes.to_vec();
            bytes[at] ^= 1;
            replacement(&bytes.into(), &ledger)
        };
        assert_eq!(replacement(&genesis, &ledger), None);
        for at in (0..60).chain([genesis.len() / 2]).chain(genesis.len() - 20..genesis.len()) {
            assert!(damaged(&genesis, at) == Some(genesis.clone()), "byte {at}");
        }
        assert!(replacement(&genesis.slice(..1_000), &ledger) == Some(genesis.clone()));

        let mut other = Block::decode(genesis.clone()).unwrap();
        let entries = &mut other.data.as_mut().unwrap().data;
        entries[0] = [&entries[0][..entries[0].len() - 1], b"?"].concat().into();
        other.header.as_mut().unwrap().data_hash = data_hash(other.entries()).to_vec().into();
        assert_eq!(replacement(&other.encode_to_vec().into(), &ledger), None, "another genesis block");
        let header = other.header.as_mut().unwrap();
        (header.number, header.previous_hash) = (7, vec![1; 32].into());
        assert_eq!(damaged(&other.encode_to_vec(), 0), None, "a later block that the ledger has not reached");
    }
}
