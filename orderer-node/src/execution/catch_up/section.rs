//! The header hashes of a range of missing blocks, each verified against the one above it.

use block_store::ledger::{Link, Tip};
use fabric_proto::block::header_hash;

/// The header hashes of consecutive blocks, verified downwards from a top block whose hash is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Section {
    /// The first block of the section.
    from: u64,
    /// The last block of the section.
    top: u64,
    /// The hashes from `top` downwards. When the section is complete, the last one is that of block `from - 1`.
    hashes: Vec<[u8; 32]>,
}

/// A fetched header does not have the hash that the next block names. Holds the number of its block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the header of block {0} does not have the hash that the chain says")]
pub(super) struct BrokenLink(u64);

/// The number and hashes that a fetched block must have, as the verified hash chain dictates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expected {
    pub(super) number: u64,
    pub(super) previous_hash: [u8; 32],
    pub(super) header_hash: [u8; 32],
}

impl Section {
    /// A section for the blocks from `from` to `top`, in which only the hash of `top` is known so far.
    pub(super) fn new(from: u64, top: Tip) -> Self {
        Self { from, top: top.number, hashes: vec![top.header_hash] }
    }

    /// The number of the block whose header is needed next, and how many headers are still needed. `None` when the
    /// section is complete.
    pub(super) fn wanted(&self) -> Option<(u64, u64)> {
        let last = self.lowest().number;
        (last >= self.from).then(|| (last, last - self.from + 1))
    }

    /// Verifies the header fields in `link` against the lowest known hash, and so learns the hash of the block below.
    pub(super) fn push(&mut self, link: &Link) -> Result<(), BrokenLink> {
        let Tip { number, header_hash: known } = self.lowest();
        if header_hash(number, &link.previous_hash, &link.data_hash) != known {
            return Err(BrokenLink(number));
        }
        self.hashes.push(link.previous_hash);
        Ok(())
    }

    /// The lowest block whose hash is known. When the section is complete, that is block `from - 1`.
    pub(super) fn lowest(&self) -> Tip {
        let below = self.hashes.len() as u64 - 1;
        Tip { number: self.top - below, header_hash: self.hashes[below as usize] }
    }

    pub(super) const fn top(&self) -> u64 {
        self.top
    }

    /// What the header of block `number` must be. `None` if the block is outside the verified part of the section.
    pub(super) fn expected(&self, number: u64) -> Option<Expected> {
        let hash = |number: u64| self.hashes.get(usize::try_from(self.top.checked_sub(number)?).ok()?).copied();
        Some(Expected { number, previous_hash: hash(number.checked_sub(1)?)?, header_hash: hash(number)? })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Links of blocks 1 to `count`, and the last block.
    fn chain(count: u64) -> (Vec<Link>, Tip) {
        let mut previous_hash = [7; 32];
        let mut links = Vec::new();
        for number in 1..=count {
            let link = Link { previous_hash, data_hash: [number as u8; 32] };
            previous_hash = header_hash(number, &link.previous_hash, &link.data_hash);
            links.push(link);
        }
        (links, Tip { number: count, header_hash: previous_hash })
    }

    #[test]
    fn a_section_is_complete_when_it_reaches_the_block_before_its_first() {
        let (links, top) = chain(10);
        let mut section = Section::new(4, top);
        for number in (4..=10).rev() {
            assert_eq!(section.wanted(), Some((number, number - 3)));
            section.push(&links[number as usize - 1]).unwrap();
        }
        assert_eq!(section.wanted(), None);
        assert_eq!(section.lowest(), Tip { number: 3, header_hash: links[3].previous_hash });
        let expected = Expected { number: 10, previous_hash: links[9].previous_hash, header_hash: top.header_hash };
        assert_eq!(section.expected(10), Some(expected));
        assert_eq!(section.expected(4).unwrap().previous_hash, links[3].previous_hash);
        assert_eq!((section.expected(3), section.expected(11), section.expected(0)), (None, None, None));
    }

    #[test]
    fn any_other_link_is_refused_and_changes_nothing() {
        let (links, top) = chain(10);
        let mut section = Section::new(1, top);
        section.push(&links[9]).unwrap();
        let before = section.clone();
        let right = links[8];
        let lies = [links[9], links[7], Link { previous_hash: [0; 32], ..right }, Link { data_hash: [0; 32], ..right }];
        for lie in lies {
            assert_eq!(section.push(&lie), Err(BrokenLink(9)));
            assert_eq!(section, before);
        }
        section.push(&right).unwrap();
    }
}
