//! The in-memory index from block numbers to record positions.

use std::collections::BTreeMap;

use fabric_proto::block::Tip;

use super::segment::{BASE_SEGMENT, Kind, Position};

/// Where a block and its certificate are stored in the ledger's files.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub block: Position,
    pub certificate: Option<Position>,
}

/// Where each block and certificate is stored. Takes 12 bytes for each block, and as many for its certificate.
#[derive(Debug, Default)]
pub(super) struct Index {
    /// The ledger is pruned below this block.
    first: u64,
    /// The blocks below `first` that pruning has kept.
    kept: BTreeMap<u64, Entry>,
    blocks: Positions,
    certificates: Positions,
    height: u64,
    certified: u64,
    tip: Option<Tip>,
}

/// Positions by block number. Grows by pages that never move: one list of a million entries would be reallocated now
/// and then, and leave holes of its size in the heap.
#[derive(Debug, Default)]
struct Positions {
    /// How many leading pages of positions were removed by pruning.
    dropped: usize,
    pages: Vec<Option<Box<[Position; PAGE]>>>,
}

impl Positions {
    fn get(&self, number: u64) -> Option<Position> {
        let at = usize::try_from(number).ok()?;
        let place = self.pages.get((at / PAGE).checked_sub(self.dropped)?)?.as_ref()?[at % PAGE];
        (place != NO_POSITION).then_some(place)
    }

    fn set(&mut self, number: u64, place: Position) {
        let at = number as usize;
        let page = at / PAGE - self.dropped;
        if self.pages.len() <= page {
            self.pages.resize(page + 1, None);
        }
        self.pages[page].get_or_insert_with(|| Box::new([NO_POSITION; PAGE]))[at % PAGE] = place;
    }

    fn forget_below(&mut self, number: u64) {
        let dropped = number as usize / PAGE;
        self.pages.drain(..self.pages.len().min(dropped - self.dropped));
        self.dropped = dropped;
    }
}

/// Marks an empty entry. No real record has offset 0, because a file begins with its head.
const NO_POSITION: Position = Position { segment: 0, offset: 0, len: 0 };

const PAGE: usize = 1024;

impl Index {
    pub fn height(&self) -> u64 {
        self.height
    }

    /// How many blocks from the first on are certified.
    pub fn certified(&self) -> u64 {
        self.certified
    }

    pub fn tip(&self) -> Option<Tip> {
        self.tip
    }

    /// The lowest block number from which on no block is pruned.
    pub fn first(&self) -> u64 {
        self.first
    }

    /// The numbers of the old blocks that pruning has kept, such as config blocks.
    pub fn kept(&self) -> impl Iterator<Item = u64> {
        self.kept.keys().copied()
    }

    /// Applies a pruning: drops all blocks up to `last`, except for `kept`. If `last` is beyond the newest block, the
    /// height jumps there.
    pub fn rebase(&mut self, last: Tip, kept: BTreeMap<u64, Entry>) {
        debug_assert!(last.number + 1 >= self.first, "the caller checks the number");
        (self.first, self.kept) = (last.number + 1, kept);
        self.blocks.forget_below(self.first);
        self.certificates.forget_below(self.first);
        if self.height < self.first {
            (self.height, self.tip) = (self.first, Some(last));
        }
        self.certified = self.certified.max(self.first);
        self.advance();
    }

    /// The number of the first block in this segment file or a later one. The ledger's height if there is none.
    pub fn first_in(&self, segment: u32) -> u64 {
        let (mut low, mut high) = (self.first, self.height);
        while low < high {
            let middle = low + (high - low) / 2;
            if self.blocks.get(middle).is_some_and(|place| place.segment < segment) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    pub fn find(&self, number: u64) -> Option<Entry> {
        if number < self.first {
            return self.kept.get(&number).copied();
        }
        Some(Entry { block: self.blocks.get(number)?, certificate: self.certificates.get(number) })
    }

    /// The positions of the records of block `number`: the block's, and then its certificate's if it has one.
    pub fn places(&self, number: u64) -> Vec<Position> {
        self.find(number).iter().flat_map(|entry| std::iter::once(entry.block).chain(entry.certificate)).collect()
    }

    /// The kind, block number and position of every record that the index places in this segment, each block before its
    /// certificate.
    pub fn records_in(&self, segment: u32) -> Vec<(Kind, u64, Position)> {
        let end = if segment == BASE_SEGMENT { self.first } else { self.first_in(segment + 1) };
        let mut records = Vec::new();
        for number in self.kept().chain(self.first..end) {
            let Some(Entry { block, certificate }) = self.find(number) else { continue };
            let both = std::iter::once((Kind::Block, block)).chain(certificate.map(|it| (Kind::Certificate, it)));
            records.extend(both.filter(|(_, it)| it.segment == segment).map(|(kind, it)| (kind, number, it)));
        }
        records
    }

    /// Changes the position of a block's or certificate's record, after a repair. Block `number` must not be below the
    /// first unpruned block.
    pub fn relocate(&mut self, kind: Kind, number: u64, place: Position) {
        let places = if kind == Kind::Block { &mut self.blocks } else { &mut self.certificates };
        places.set(number, place);
    }

    /// Adds the next block and makes it the tip.
    pub fn append(&mut self, block: Position, tip: Tip) {
        debug_assert_eq!(tip.number, self.height(), "the caller checks the number");
        self.push(block);
        self.tip = Some(tip);
    }

    /// Adds the next block without changing the tip. Call [`Index::set_tip`] after the last such block.
    pub fn push(&mut self, block: Position) {
        self.blocks.set(self.height, block);
        self.height += 1;
        self.advance();
    }

    pub fn set_tip(&mut self, tip: Tip) {
        debug_assert_eq!(tip.number + 1, self.height(), "the newest one");
        self.tip = Some(tip);
    }

    /// Records the position of a stored block's certificate, unless the block has one already.
    pub fn certify(&mut self, number: u64, certificate: Position) {
        if number < self.height && self.certificates.get(number).is_none() {
            self.certificates.set(number, certificate);
        }
        self.advance();
    }

    /// Extends the certified prefix as far as possible. Block 0 is certified by definition.
    fn advance(&mut self) {
        while let Some(entry) = self.find(self.certified) {
            if self.certified > 0 && entry.certificate.is_none() {
                break;
            }
            self.certified += 1;
        }
    }
}
