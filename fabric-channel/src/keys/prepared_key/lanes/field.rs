//! The field of P-256 in eight lanes.
//!
//! An element has five digits of 52 bits, the width that IFMA multiplies. It is in Montgomery form: `a` stands for
//! `a / 2^260`. Invariant: every digit is below 2^52 and the whole below 2^258, but not necessarily below the prime
//! `p = 2^256 - 2^224 + 2^192 + 2^96 - 1`.

use std::arch::x86_64::{
    __m512i, _mm_cvtsi128_si64, _mm512_add_epi64 as add, _mm512_and_si512 as and, _mm512_castsi512_si128,
    _mm512_madd52hi_epu64 as add_high_product, _mm512_madd52lo_epu64 as add_low_product,
    _mm512_mask_blend_epi64 as blend, _mm512_or_si512 as or, _mm512_permutex2var_epi64 as pick,
    _mm512_set1_epi64 as splat, _mm512_setr_epi64 as vector, _mm512_slli_epi64 as left,
    _mm512_srai_epi64 as signed_right, _mm512_srli_epi64 as right, _mm512_sub_epi64 as subtract,
};

use crrl::field::GFp256 as FieldElement;

use crate::keys::prepared_key::curve::{LIMBS, limbs};

/// An element in each lane, least significant digit first.
#[derive(Clone, Copy)]
pub(super) struct Elements([__m512i; DIGITS]);

impl Elements {
    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    pub(super) fn zero() -> Self {
        Self([splat(0); DIGITS])
    }

    /// The element 1 in Montgomery form, `2^260 mod p`, in every lane.
    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    pub(super) fn one() -> Self {
        Self::reduced([splat(0), splat(0), splat(0), splat(0), splat(1 << 52)])
    }

    /// Loads into each lane the integer that `of_lane` gives for it, least significant limb first.
    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    pub(super) fn load<'a>(of_lane: impl Fn(usize) -> &'a [u64; LIMBS]) -> Self {
        let mut limbs = [splat(0); LIMBS];
        for (at, limb) in limbs.iter_mut().enumerate() {
            let of = |lane: usize| of_lane(lane)[at].cast_signed();
            *limb = vector(of(0), of(1), of(2), of(3), of(4), of(5), of(6), of(7));
        }
        let ([a, b, c, d], mask) = (limbs, splat(DIGIT_MASK));
        Self([
            and(a, mask),
            and(or(right::<52>(a), left::<12>(b)), mask),
            and(or(right::<40>(b), left::<24>(c)), mask),
            and(or(right::<28>(c), left::<36>(d)), mask),
            right::<16>(d),
        ])
    }

    /// The five 52-bit digits of the element in each lane.
    #[target_feature(enable = "avx512f,avx512ifma")]
    pub(super) fn values(&self) -> [[u64; DIGITS]; LANES] {
        let mut values = [[0; DIGITS]; LANES];
        for (lane, value) in (0..).zip(&mut values) {
            for (digit, all) in value.iter_mut().zip(self.0) {
                *digit = _mm_cvtsi128_si64(_mm512_castsi512_si128(pick(all, splat(lane), all))).cast_unsigned();
            }
        }
        values
    }

    /// Montgomery multiplication in each lane. The product is below `2^516 / 2^260 + p < 2^257`.
    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    pub(super) fn times(&self, other: &Self) -> Self {
        // Schoolbook multiplication. Each column sums fewer than 32 terms of 52 bits, so it cannot overflow 64 bits.
        let mut columns = [splat(0); 2 * DIGITS];
        let accumulate = |columns: &mut [__m512i; 2 * DIGITS], at: usize, a, b| {
            columns[at] = add_low_product(columns[at], a, b);
            columns[at + 1] = add_high_product(columns[at + 1], a, b);
        };
        for (i, a) in self.0.iter().enumerate() {
            for (j, b) in other.0.iter().enumerate() {
                accumulate(&mut columns, i + j, *a, *b);
            }
        }
        // Montgomery reduction. With `q` the low 52 bits of a column, adding `q p = q (p + 1) - q` clears them. IFMA
        // reads only those bits.
        for i in 0..DIGITS {
            let q = columns[i];
            columns[i + 1] = add(columns[i + 1], right::<52>(q));
            accumulate(&mut columns, i + 1, q, splat(1 << 44));
            accumulate(&mut columns, i + 3, q, splat(1 << 36));
            accumulate(&mut columns, i + 4, q, splat((1 << 48) - (1 << 16)));
        }
        let [_, _, _, _, _, upper @ ..] = columns;
        Self::carried(upper)
    }

    /// Subtracts up to three elements from this one.
    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    pub(super) fn minus<const COUNT: usize>(&self, others: [&Self; COUNT]) -> Self {
        const { assert!(COUNT <= 3) };
        let mut digits = self.0;
        for other in others {
            for (digit, other) in digits.iter_mut().zip(&other.0) {
                *digit = subtract(*digit, *other);
            }
        }
        Self::reduced(digits)
    }

    /// Partly reduces, modulo the prime `p`, a number whose signed digits are below 2^54 in magnitude. With `t` the
    /// number divided by 2^256, it subtracts `(t - 1) p`. The result lies between 2^256 and 2^257, give or take 2^231.
    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    fn reduced([a, b, c, d, e]: [__m512i; DIGITS]) -> Self {
        let times = subtract(signed_right::<48>(e), splat(1));
        Self::carried([
            add(a, times),
            subtract(b, left::<44>(times)),
            c,
            subtract(d, left::<36>(times)),
            add(subtract(e, left::<48>(times)), left::<16>(times)),
        ])
    }

    /// Propagates the carries of signed digits whose total value is in `0..2^258`.
    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    fn carried(mut digits: [__m512i; DIGITS]) -> Self {
        for at in 1..DIGITS {
            digits[at] = add(digits[at], signed_right::<52>(digits[at - 1]));
            digits[at - 1] = and(digits[at - 1], splat(DIGIT_MASK));
        }
        Self(digits)
    }

    /// A copy with the elements of `other` in the lanes whose bits are set in `lanes`.
    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    pub(super) fn replaced(mut self, lanes: u8, other: &Self) -> Self {
        for (digit, other) in self.0.iter_mut().zip(&other.0) {
            *digit = blend(lanes, *digit, *other);
        }
        self
    }

    /// Splits the sixteen lanes of `self` and `upper` into the even and the odd ones.
    #[inline]
    #[target_feature(enable = "avx512f,avx512ifma")]
    pub(super) fn unzip(&self, upper: &Self) -> (Self, Self) {
        let (mut even, mut odd) = (*self, *self);
        for at in 0..DIGITS {
            even.0[at] = pick(self.0[at], vector(0, 2, 4, 6, 8, 10, 12, 14), upper.0[at]);
            odd.0[at] = pick(self.0[at], vector(1, 3, 5, 7, 9, 11, 13, 15), upper.0[at]);
        }
        (even, odd)
    }
}

/// The Montgomery form of an element, `element * 2^260 mod p`, as the lanes use it.
pub(super) fn montgomery_form(element: FieldElement) -> [u64; LIMBS] {
    limbs(&(element * TWO_TO_256).mul16().encode32())
}

/// The integer with these digits, modulo the prime.
pub(super) fn element([a, b, c, d, e]: [u64; DIGITS]) -> FieldElement {
    let low = FieldElement::from_w64le(a | b << 52, b >> 12 | c << 40, c >> 24 | d << 28, d >> 36 | e << 16);
    (0..e >> 48).fold(low, |sum, _| sum + TWO_TO_256)
}

pub(super) const LANES: usize = 8;
const DIGITS: usize = 5;
const DIGIT_MASK: i64 = (1 << 52) - 1;
const TWO_TO_256: FieldElement = FieldElement::w64le(1, 0xffff_ffff_0000_0000, u64::MAX, 0xffff_fffe);

#[cfg(test)]
mod tests {
    use fearless_simd::Level;

    use super::*;
    use crate::keys::prepared_key::arithmetic_tests::integers;
    use crate::keys::prepared_key::curve::PRIME;

    /// The scalar arithmetic is itself compared with proven code.
    #[test]
    fn every_lane_computes_what_the_scalar_arithmetic_does() {
        match Level::new().as_avx512() {
            Some(processor) => compare(processor),
            None => skips::excused("signatures in lanes: this processor has no AVX-512 IFMA"),
        }
    }

    fearless_simd::kernel!(
        fn compare(processor: Avx512) {
            let (integers, radix) = (integers(PRIME), TWO_TO_256.mul16());
            let load = |from: usize| Elements::load(|lane| &integers[(from + lane) % integers.len()]);
            // The largest element that the invariant allows, and others whose digits are all zeros or all ones.
            let extreme = |number: usize| {
                let digit = |at: usize, ones: i64| splat(if number >> at & 1 == 0 { ones } else { 0 });
                Elements(std::array::from_fn(|at| digit(at, if at == 4 { DIGIT_MASK >> 2 } else { DIGIT_MASK })))
            };
            let checked = |elements: Elements| {
                elements.values().map(|digits| {
                    assert!(digits.iter().all(|digit| digit >> 52 == 0) && digits[4] >> 50 == 0, "{digits:x?}");
                    element(digits)
                })
            };
            let equal = |one: FieldElement, other: FieldElement| assert_eq!(one.encode32(), other.encode32());
            equal(checked(Elements::one())[0], radix);
            for at in 0..1024 {
                let [a, b, c, d] = integers[at + 7];
                equal(checked(load(at))[7], FieldElement::from_w64le(a, b, c, d));
                // Each result is an operand of the next step.
                let mut ours = if at % 2 == 0 { load(at * 4) } else { extreme(at / 2) };
                for step in 0..8 {
                    let other = if step % 4 == 0 { extreme(at / 32) } else { load(at + step * step * 37) };
                    let results =
                        [ours.times(&other), ours.minus([&other]), ours.minus([&other; 3]), ours.times(&ours)];
                    let ([product, difference, thrice, square], a, b) =
                        (results.map(checked), checked(ours), checked(other));
                    for lane in 0..LANES {
                        equal(product[lane] * radix, a[lane] * b[lane]);
                        equal(difference[lane], a[lane] - b[lane]);
                        equal(thrice[lane], a[lane] - b[lane].mul3());
                        equal(square[lane] * radix, a[lane].square());
                    }
                    ours = results[(at / 2 + step) % 4];
                }
            }
        }
    );
}
