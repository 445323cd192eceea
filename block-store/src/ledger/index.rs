//! The in-memory index from block numbers to record positions.

use super::Tip;
use super::segment::Position;

/// The positions of one block's records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub block: Position,
    pub certificate: Option<Position>,
}

/// 12 bytes for each block of the chain, and as many for its certificate.
#[derive(Debug, Default)]
pub(super) struct Index {
    blocks: Places,
    certificates: Places,
    height: u64,
    certified: u64,
    tip: Option<Tip>,
}

/// Positions by block number. Grows by pages that never move: one list of a million entries would be reallocated now
/// and then, and leave holes of its size in the heap.
#[derive(Debug, Default)]
struct Places(Vec<Option<Box<[Position; PAGE]>>>);

impl Places {
    fn get(&self, number: u64) -> Option<Position> {
        let at = usize::try_from(number).ok()?;
        let place = self.0.get(at / PAGE)?.as_ref()?[at % PAGE];
        (place != NOWHERE).then_some(place)
    }

    fn set(&mut self, number: u64, place: Position) {
        let at = number as usize;
        if self.0.len() <= at / PAGE {
            self.0.resize(at / PAGE + 1, None);
        }
        self.0[at / PAGE].get_or_insert_with(|| Box::new([NOWHERE; PAGE]))[at % PAGE] = place;
    }
}

/// No record is empty.
const NOWHERE: Position = Position { segment: 0, offset: 0, len: 0 };

const PAGE: usize = 1024;

impl Index {
    /// How many blocks there are.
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

    pub fn find(&self, number: u64) -> Option<Entry> {
        Some(Entry { block: self.blocks.get(number)?, certificate: self.certificates.get(number) })
    }

    /// Takes the next block.
    pub fn append(&mut self, block: Position, tip: Tip) {
        debug_assert_eq!(tip.number, self.height(), "the caller checks the number");
        self.push(block);
        self.tip = Some(tip);
    }

    /// Takes the next block of several; [`Index::set_tip`] follows the last.
    pub fn push(&mut self, block: Position) {
        self.blocks.set(self.height, block);
        self.height += 1;
        self.advance();
    }

    /// Sets the newest block.
    pub fn set_tip(&mut self, tip: Tip) {
        debug_assert_eq!(tip.number + 1, self.height(), "the newest one");
        self.tip = Some(tip);
    }

    /// Notes the certificate of a block that is here. The first one stays.
    pub fn certify(&mut self, number: u64, certificate: Position) {
        if number < self.height && self.certificates.get(number).is_none() {
            self.certificates.set(number, certificate);
        }
        self.advance();
    }

    /// Block 0 is certified by definition.
    fn advance(&mut self) {
        while let Some(entry) = self.find(self.certified) {
            if self.certified > 0 && entry.certificate.is_none() {
                break;
            }
            self.certified += 1;
        }
    }
}
