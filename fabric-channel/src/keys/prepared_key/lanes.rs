//! The point additions of P-256 verification, in the eight SIMD lanes of AVX-512 IFMA, where the processor has it.
//!
//! Each lane adds up an eighth of the summands of one signature. Then neighbouring lanes are added three times, for up
//! to eight signatures at once. The formulas (madd-2008-s and add-2008-s, in the coordinates of [`super::point`]) do
//! not cover two points with the same x. They give a `zz` of zero then, which every later addition preserves, and such
//! a sum is reported as unknown. Only a signature that was crafted for the purpose causes this.
//!
//! `fearless_simd` detects the instructions and makes it safe to call them.

mod field;

use std::sync::LazyLock;

use fearless_simd::{Avx512, Level};

use self::field::{Elements, LANES, montgomery_form};
use super::curve::{GENERATOR, LIMBS};
use super::multiples::{BaseMultiples, KeyMultiples};
use super::point::{Abscissa, Point};

/// The precomputed multiples of a public key, in the form that the AVX-512 code reads.
pub(super) struct Key {
    processor: Avx512,
    multiples: KeyMultiples<Entry>,
}

/// One sum `u1 G + u2 Q` to compute for ECDSA: the public key `Q`, and the scalars `[u1, u2]`.
pub(super) type Products<'a> = (&'a Key, [[u64; LIMBS]; 2]);

/// The coordinates of a point in Montgomery form. Fills one cache line.
#[derive(Clone, Copy)]
#[repr(align(64))]
struct Entry([[u64; LIMBS]; 2]);

impl From<Point> for Entry {
    fn from(point: Point) -> Self {
        Self([point.x, point.y].map(montgomery_form))
    }
}

impl Key {
    /// Precomputes the multiples of a public key. `None` on a processor without AVX-512.
    pub(super) fn new(point: Point) -> Option<Self> {
        Some(Self { processor: Level::new().as_avx512()?, multiples: KeyMultiples::new(point) })
    }
}

/// The x coordinate of each sum `u1 G + u2 Q` in the batch. `None` where the vector formulas cannot compute it.
pub(super) fn abscissas(batch: &[Products<'_>]) -> impl Iterator<Item = Option<Abscissa>> {
    batch.chunks(LANES).flat_map(|eight| sum_eight(eight[0].0.processor, eight).into_iter().take(eight.len()))
}

fearless_simd::kernel!(
    fn sum_eight(processor: Avx512, eight: &[Products<'_>]) -> [Option<Abscissa>; LANES] {
        let mut sums: Vec<Sums> = Vec::with_capacity(LANES);
        for products in eight {
            sums.push(Summands::of(products).sums());
        }
        for _ in 0..LANES.ilog2() {
            let pairs = sums.len().div_ceil(2);
            for at in 0..pairs {
                // With an odd number of signatures, the last one's vector has no partner. It is then folded with
                // itself, and the upper lanes of the result are ignored.
                sums[at] = sums[2 * at].fold(sums.get(2 * at + 1).unwrap_or(&sums[2 * at]));
            }
            sums.truncate(pairs);
        }
        // The Montgomery factor cancels in the fraction `x / zz`, so neither is converted.
        let (x, zz) = (sums[0].x.values(), sums[0].zz.values());
        let mut abscissas = [None; LANES];
        for lane in 0..eight.len() {
            abscissas[lane] = Abscissa::new(field::element(x[lane]), field::element(zz[lane]));
        }
        abscissas
    }
);

/// The precomputed points whose sum verifies one signature. All are read from the tables before any is added, so that
/// their cache misses overlap.
struct Summands {
    entries: [[Entry; LANES]; ROUNDS],
    count: usize,
    /// A bit for each entry that is to be subtracted.
    negated: u64,
}

impl Summands {
    #[target_feature(enable = "avx512f,avx512ifma")]
    fn of((key, [of_base, of_key]): &Products<'_>) -> Self {
        let mut all = Self { entries: [[Entry([[0; LIMBS]; 2]); LANES]; ROUNDS], count: 0, negated: 0 };
        let mut push = |(entry, is_negated): (&Entry, bool)| {
            all.entries.as_flattened_mut()[all.count] = *entry;
            all.negated |= u64::from(is_negated) << all.count;
            all.count += 1;
        };
        BASE_POINT.summands(*of_base).for_each(&mut push);
        key.multiples.summands(*of_key).for_each(&mut push);
        all
    }

    /// Adds up the entries in eight lanes, which gives eight partial sums.
    #[target_feature(enable = "avx512f,avx512ifma")]
    fn sums(&self) -> Sums {
        let (x, y) = self.points(0);
        // A SIMD lane with no point to add gets the denominator `zz` = 0. Additions preserve a zero denominator, so the
        // whole sum counts as unknown.
        let one = Elements::zero().replaced(self.occupied(0), &Elements::one());
        let mut sums = Sums { x, y, zz: one, zzz: one };
        for round in 1..self.count.div_ceil(LANES) {
            let (x, y) = self.points(round);
            sums = sums.replaced(self.occupied(round), &sums.plus_points(&x, &y));
        }
        sums
    }

    /// A mask of the lanes that have a point to add in this round. Each round adds up to eight entries.
    fn occupied(&self, round: usize) -> u8 {
        ((1_u16 << (self.count - round * LANES).min(LANES)) - 1) as u8
    }

    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    fn points(&self, round: usize) -> (Elements, Elements) {
        let entries = &self.entries[round];
        let (x, y) = (Elements::load(|lane| &entries[lane].0[0]), Elements::load(|lane| &entries[lane].0[1]));
        (x, y.replaced((self.negated >> (round * LANES)) as u8, &Elements::zero().minus([&y])))
    }
}

/// A sum of points in each lane.
#[derive(Clone, Copy)]
struct Sums {
    x: Elements,
    y: Elements,
    zz: Elements,
    zzz: Elements,
}

impl Sums {
    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    fn plus_points(&self, x: &Elements, y: &Elements) -> Self {
        self.plus_scaled(&x.times(&self.zz), &y.times(&self.zzz))
    }

    /// Adds the points `(x / self.zz, y / self.zzz)`.
    #[target_feature(enable = "avx512f,avx512ifma")]
    fn plus_scaled(&self, x: &Elements, y: &Elements) -> Self {
        let (p, r) = (x.minus([&self.x]), y.minus([&self.y]));
        let (pp, rr) = (p.times(&p), r.times(&r));
        let (ppp, q, zz) = (p.times(&pp), self.x.times(&pp), self.zz.times(&pp));
        let (lower, zzz) = (self.y.times(&ppp), self.zzz.times(&ppp));
        let x = rr.minus([&ppp, &q, &q]);
        Self { x, y: r.times(&q.minus([&x])).minus([&lower]), zz, zzz }
    }

    /// Adds neighbouring lanes in pairs. The four sums from `self` go into the lower lanes, and those from `upper` into
    /// the upper ones.
    #[target_feature(enable = "avx512f,avx512ifma")]
    fn fold(&self, upper: &Self) -> Self {
        let ((x, other_x), (y, other_y)) = (self.x.unzip(&upper.x), self.y.unzip(&upper.y));
        let ((zz, other_zz), (zzz, other_zzz)) = (self.zz.unzip(&upper.zz), self.zzz.unzip(&upper.zzz));
        // Bring both sums to common denominators.
        let one =
            Self { x: x.times(&other_zz), y: y.times(&other_zzz), zz: zz.times(&other_zz), zzz: zzz.times(&other_zzz) };
        one.plus_scaled(&other_x.times(&zz), &other_y.times(&zzz))
    }

    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    fn replaced(&self, lanes: u8, other: &Self) -> Self {
        Self {
            x: self.x.replaced(lanes, &other.x),
            y: self.y.replaced(lanes, &other.y),
            zz: self.zz.replaced(lanes, &other.zz),
            zzz: self.zzz.replaced(lanes, &other.zzz),
        }
    }
}

static BASE_POINT: LazyLock<BaseMultiples<Entry>> = LazyLock::new(|| BaseMultiples::new(GENERATOR));

const ROUNDS: usize = (BaseMultiples::<Entry>::ROWS + KeyMultiples::<Entry>::ROWS).div_ceil(LANES);
const _: () = assert!(ROUNDS * LANES <= u64::BITS as usize, "`negated` has a bit for each entry");
