//! A table of multiples of a point of edwards25519, for scalar multiplication without doublings.
//!
//! A factor is cut into signed digits of `BITS` bits. Row i holds the multiples of the point by 1 ..= 2^(BITS - 1),
//! times 2^(BITS i). Each digit costs one addition.

use crrl::ed25519::{Point, Scalar};

/// The precomputed multiples of one curve point, for multiplying it by scalars in digits of `BITS` bits.
pub(super) struct Multiples<const BITS: usize>(Box<[Entry]>);

/// A point of a table, aligned so that it fills exactly two cache lines.
#[repr(align(64))]
struct Entry(Point);

/// One term of a scalar multiplication: a reference to a precomputed point, and its sign. The point is not loaded from
/// memory yet.
pub(super) struct Summand<'a> {
    point: &'a Point,
    /// A mask of all ones if the point is subtracted, and zero otherwise. A branch on the sign would be mispredicted
    /// half of the time.
    negation: u32,
}

impl<const BITS: usize> Multiples<BITS> {
    /// The number of digits of a factor. A scalar has 253 bits, and the last carry needs one more.
    pub(super) const ROWS: usize = 254_usize.div_ceil(BITS);
    const ROW_LENGTH: usize = 1 << (BITS - 1);

    pub(super) fn new(mut base: Point) -> Self {
        let mut entries = Vec::with_capacity(Self::ROWS * Self::ROW_LENGTH);
        for _ in 0..Self::ROWS {
            let mut multiple = Point::NEUTRAL;
            for _ in 0..Self::ROW_LENGTH {
                multiple += base;
                entries.push(Entry(multiple));
            }
            base = multiple.double();
        }
        Self(entries.into())
    }

    /// The precomputed points, at most [`Self::ROWS`], whose signed sum is `factor` times this table's point.
    pub(super) fn summands(&self, factor: Scalar) -> impl Iterator<Item = Summand<'_>> {
        let (octets, mut carry) = (factor.encode(), 0);
        self.0.chunks(Self::ROW_LENGTH).enumerate().filter_map(move |(row, multiples)| {
            let octet = |at: usize| usize::from(octets.get(row * BITS / 8 + at).copied().unwrap_or(0));
            let bits = (octet(0) | octet(1) << 8 | octet(2) << 16) >> (row * BITS % 8);
            let digit = bits % (2 * Self::ROW_LENGTH) + carry;
            carry = usize::from(digit > Self::ROW_LENGTH);
            let magnitude = digit.min(2 * Self::ROW_LENGTH - digit);
            // A zero digit has no entry and adds nothing.
            Some(Summand { point: &multiples[magnitude.checked_sub(1)?].0, negation: (carry as u32).wrapping_neg() })
        })
    }
}

/// The sum of the points, each with its sign.
pub(super) fn sum(summands: &[Summand<'_>]) -> Point {
    // The entries are read in a loop that does nothing else, so that many of their cache misses overlap.
    let mut points: Vec<Point> = summands.iter().map(|summand| *summand.point).collect();
    points.iter_mut().zip(summands).for_each(|(point, summand)| point.set_condneg(summand.negation));
    let mut sum = points.pop().unwrap_or(Point::NEUTRAL);
    points.iter().for_each(|point| sum += point);
    sum
}
