//! A table of multiples of one point, for scalar multiplication without doublings.
//!
//! A factor is cut into digits of 7 bits, each between -64 and 64. Row i of the table holds the multiples of the point
//! by 1 .. 64, times 2^(7 i). One addition for each digit, and no doubling. Wider digits need fewer additions but are
//! no faster, because the table no longer fits the processor's cache.

use super::LIMBS;
use super::point::{Point, Sum};

/// The table of one point, 148 KiB.
pub(super) struct Multiples(Box<[Point]>);

impl Multiples {
    pub(super) fn new(point: Point) -> Self {
        let bases: Vec<Sum> = std::iter::successors(Some(Sum::from(point)), |base| {
            Some((0..DIGIT_BITS).fold(*base, |doubled, _| doubled.doubled()))
        })
        .take(ROWS)
        .collect();
        let multiples = Sum::normalise(&bases).into_iter().flat_map(|base| {
            let mut multiple = Sum::EMPTY;
            (0..ROW_LENGTH).map(move |_| {
                multiple += base;
                multiple
            })
        });
        Self(Sum::normalise(&multiples.collect::<Vec<_>>()).into())
    }

    /// At most [`ROWS`] points whose sum is `factor` times the point. Least significant limb first.
    pub(super) fn summands(&self, factor: [u64; LIMBS]) -> impl Iterator<Item = Point> {
        let mut carry = 0;
        self.0.chunks_exact(ROW_LENGTH).enumerate().filter_map(move |(row, multiples)| {
            let digit = digit_at(&factor, row * DIGIT_BITS) + carry;
            carry = usize::from(digit > ROW_LENGTH);
            // Zero has no entry.
            if carry == 0 {
                digit.checked_sub(1).map(|at| multiples[at])
            } else {
                (2 * ROW_LENGTH - digit).checked_sub(1).map(|at| -multiples[at])
            }
        })
    }
}

/// The bits from this one on; beyond the last limb there are zeros.
fn digit_at(limbs: &[u64; LIMBS], from: usize) -> usize {
    let limb = |at: usize| u128::from(limbs.get(at).copied().unwrap_or(0));
    let two = limb(from / 64) | limb(from / 64 + 1) << 64;
    (two >> (from % 64)) as usize & ((1 << DIGIT_BITS) - 1)
}

const DIGIT_BITS: usize = 7;
/// The whole digits of 256 bits, and one more for the bits that remain and the last carry.
pub(super) const ROWS: usize = LIMBS * 64 / DIGIT_BITS + 1;
const ROW_LENGTH: usize = 1 << (DIGIT_BITS - 1);
