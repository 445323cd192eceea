//! A table of multiples of one point, for scalar multiplication without doublings.
//!
//! A factor is cut into signed digits of `BITS` bits. Row i of the table holds the multiples of the point by
//! 1 ..= 2^(BITS - 1), times 2^(BITS i). One addition for each digit, and no doubling. Each further bit nearly doubles
//! the table, so only the base point has wide digits.

use super::curve::LIMBS;
use super::point::{Point, Sum};

/// The precomputed multiples of one point, for scalars cut into digits of `BITS` bits. An entry `T` is a point in the
/// form in which it is added.
pub(super) struct Multiples<T, const BITS: usize>(Box<[T]>);

/// The smaller table of multiples of a public key, with 5-bit digits: 52 KiB.
pub(super) type NarrowMultiples = Multiples<Point, 5>;
/// The larger and faster table of multiples of a public key, with 7-bit digits: 148 KiB.
pub(super) type KeyMultiples<T> = Multiples<T, 7>;
/// The table of the base point, of 832 KiB.
pub(super) type BaseMultiples<T> = Multiples<T, 10>;

impl<T: From<Point>, const BITS: usize> Multiples<T, BITS> {
    /// One row for each whole digit in 256 bits, and one more for the remaining bits and the last carry.
    pub(super) const ROWS: usize = LIMBS * 64 / BITS + 1;
    const ROW_LENGTH: usize = 1 << (BITS - 1);
    pub(super) const BYTES: usize = Self::ROWS * Self::ROW_LENGTH * size_of::<T>();

    pub(super) fn new(point: Point) -> Self {
        let bases: Vec<Sum> = std::iter::successors(Some(Sum::from(point)), |base| {
            Some((0..BITS).fold(*base, |doubled, _| doubled.doubled()))
        })
        .take(Self::ROWS)
        .collect();
        let multiples = Sum::normalise(&bases).into_iter().flat_map(|base| {
            let mut multiple = Sum::EMPTY;
            (0..Self::ROW_LENGTH).map(move |_| {
                multiple += base;
                multiple
            })
        });
        Self(Sum::normalise(&multiples.collect::<Vec<_>>()).into_iter().map(T::from).collect())
    }

    /// At most [`Self::ROWS`] entries whose sum is `factor` times the point, each with whether it is to be negated.
    /// `factor` has its least significant limb first.
    pub(super) fn summands(&self, factor: [u64; LIMBS]) -> impl Iterator<Item = (&T, bool)> {
        let mut is_negated = false;
        self.0.chunks(Self::ROW_LENGTH).enumerate().filter_map(move |(row, multiples)| {
            // Recode into signed digits: a digit above half its range becomes negative, and carries 1 into the next
            // digit.
            let digit = bits_from(&factor, row * BITS) % (2 * Self::ROW_LENGTH) + usize::from(is_negated);
            is_negated = digit > Self::ROW_LENGTH;
            // A zero digit adds nothing and has no table entry, so it is skipped.
            let at = digit.min(2 * Self::ROW_LENGTH - digit).checked_sub(1)?;
            Some((&multiples[at], is_negated))
        })
    }
}

/// The bits of `limbs` from position `from` on. Beyond the last limb there are zeros.
fn bits_from(limbs: &[u64; LIMBS], from: usize) -> usize {
    let limb = |at: usize| u128::from(limbs.get(at).copied().unwrap_or(0));
    let two = limb(from / 64) | limb(from / 64 + 1) << 64;
    (two >> (from % 64)) as usize
}
