//! A P-256 key prepared for verifying many signatures.
//!
//! ECDSA checks whether `(e / s) G + (r / s) Q` has the x coordinate `r`, where `G` is the curve's base point and `Q`
//! the key. Without precomputation most of the time goes into doubling `Q`. A table of multiples avoids all doublings
//! and cuts the time to a third, or to a tenth with vector instructions (`lanes`). That pays for a key that signs
//! many envelopes. A narrow table has a third of the size, needs a quarter more additions, and uses no lanes.
//!
//! The verdict equals AWS-LC's for every signature. The tests compare the two, also in edge cases that random
//! signatures never reach, and compare the arithmetic with formally verified code. All inputs are public, so nothing is
//! constant-time.

#[cfg(test)]
mod arithmetic_tests;
mod curve;
#[cfg(target_arch = "x86_64")]
mod lanes;
mod multiples;
mod point;

use std::fmt;
use std::sync::{Arc, LazyLock};

use aws_lc_rs::digest::Digest;
use crrl::field::{GFp256 as FieldElement, ModInt256};
use fabric_proto::ecdsa::EcdsaSignature;

use self::curve::{GENERATOR, LIMBS, ORDER, PRIME, limbs};
use self::multiples::{BaseMultiples, KeyMultiples, Multiples, NarrowMultiples};
use self::point::{Abscissa, Point, Sum};

/// A P-256 public key with a precomputed table of multiples of its point, which speeds up verification.
pub(crate) struct PreparedKey(Table);

enum Table {
    Narrow(NarrowMultiples),
    Portable(KeyMultiples<Point>),
    #[cfg(target_arch = "x86_64")]
    Lanes(lanes::Key),
}

impl fmt::Debug for PreparedKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("PreparedKey")
    }
}

/// An uncompressed point: 4, x, y.
pub(crate) type KeyOctets = [u8; 65];

/// An integer modulo the order of the curve.
type Scalar = ModInt256<{ ORDER[0] }, { ORDER[1] }, { ORDER[2] }, { ORDER[3] }>;

impl PreparedKey {
    /// Precomputes the wide table for a key that is known to be a point of the curve, for AVX-512 if the processor has
    /// it. Takes as long as some fifteen verifications without a table.
    pub(crate) fn new(octets: &KeyOctets) -> Self {
        #[cfg(target_arch = "x86_64")]
        if let Some(key) = lanes::Key::new(point_of(octets)) {
            return Self(Table::Lanes(key));
        }
        Self::portable(octets)
    }

    /// Prepares a key with a wide table that needs no vector instructions.
    pub(crate) fn portable(octets: &KeyOctets) -> Self {
        Self(Table::Portable(KeyMultiples::new(point_of(octets))))
    }

    /// Prepares a key with a narrow table of [`NARROW_TABLE_BYTES`].
    pub(crate) fn narrow(octets: &KeyOctets) -> Self {
        Self(Table::Narrow(NarrowMultiples::new(point_of(octets))))
    }
}

pub(crate) const NARROW_TABLE_BYTES: usize = NarrowMultiples::BYTES;

/// True if this processor has the AVX-512 instructions that [`PreparedKey::new`] uses and [`PreparedKey::portable`]
/// does not.
pub(crate) fn has_lanes() -> bool {
    #[cfg(target_arch = "x86_64")]
    return fearless_simd::Level::new().as_avx512().is_some();
    #[cfg(not(target_arch = "x86_64"))]
    false
}

fn point_of(octets: &KeyOctets) -> Point {
    let coordinate = |from: usize| {
        let least_first: [u8; 32] = std::array::from_fn(|at| octets[from + 31 - at]);
        FieldElement::decode_reduce(&least_first)
    };
    Point { x: coordinate(1), y: coordinate(33) }
}

/// A signature that is waiting to be verified under a prepared key.
#[derive(Debug)]
pub(crate) struct PendingSignature {
    key: Arc<PreparedKey>,
    // The signature `(r, s)` and the message digest `e`, modulo the order of the curve.
    r: Scalar,
    s: Scalar,
    e: Scalar,
}

impl PendingSignature {
    /// Prepares a signature for verification. `digest` must have 32 octets. `None` unless `r` and `s` are in `1..n`,
    /// where `n` is the order of the curve.
    pub(crate) fn new(key: Arc<PreparedKey>, digest: &Digest, signature: &EcdsaSignature<'_>) -> Option<Self> {
        let (mut r, mut s) = signature.padded::<32>()?;
        let mut e: [u8; 32] = digest.as_ref().try_into().ok()?;
        for octets in [&mut r, &mut s, &mut e] {
            // The inputs are big-endian, and `Scalar` decodes little-endian.
            octets.reverse();
        }
        let scalar = |octets| Scalar::decode(octets).filter(|scalar| scalar.iszero() == 0);
        Some(Self { key, r: scalar(&r)?, s: scalar(&s)?, e: Scalar::decode_reduce(&e) })
    }

    /// Verifies this signature outside a batch. `None` in the rare case that the vector arithmetic cannot decide; see
    /// [`verify_all`].
    pub(crate) fn verify(&self) -> Option<bool> {
        verify_all(&[self]).pop().flatten()
    }

    /// The final check of ECDSA: true if `r` equals the computed x coordinate modulo the curve's order `n`. That order
    /// is slightly below the field's prime, so x may also be `r + n`.
    fn agrees_with(&self, x: Abscissa) -> bool {
        let r = limbs(&self.r.encode32());
        let has_x = |[a, b, c, d]: [u64; LIMBS]| x.is(FieldElement::from_w64le(a, b, c, d));
        has_x(r) || plus_order(r).is_some_and(has_x)
    }
}

/// Verifies signatures as a batch that shares its modular inversions. Needs 5 KiB of memory per signature. Gives `None`
/// for a signature if the AVX-512 code would have to add two points with the same x, which its formulas do not cover.
pub(crate) fn verify_all(batch: &[&PendingSignature]) -> Vec<Option<bool>> {
    let mut s_inverses: Vec<Scalar> = batch.iter().map(|pending| pending.s).collect();
    Scalar::batch_invert(&mut s_inverses);
    let mut sums: Vec<Vec<Point>> = Vec::new();
    #[cfg(target_arch = "x86_64")]
    let mut for_lanes = Vec::new();
    for (pending, s_inverse) in batch.iter().zip(s_inverses) {
        let factors = [pending.e, pending.r].map(|scalar| limbs(&(scalar * s_inverse).encode32()));
        match &pending.key.0 {
            Table::Narrow(multiples) => sums.push(summands(multiples, factors)),
            Table::Portable(multiples) => sums.push(summands(multiples, factors)),
            #[cfg(target_arch = "x86_64")]
            Table::Lanes(key) => for_lanes.push((key, factors)),
        }
    }
    point::add_neighbours(&mut sums);
    let mut sums = sums.into_iter().map(Sum::from_iter);
    #[cfg(target_arch = "x86_64")]
    let mut from_lanes = lanes::abscissas(&for_lanes);
    let verdict = |pending: &&PendingSignature| match pending.key.0 {
        Table::Narrow(_) | Table::Portable(_) => Some(sums.next()?.abscissa().is_some_and(|x| pending.agrees_with(x))),
        #[cfg(target_arch = "x86_64")]
        Table::Lanes(_) => Some(pending.agrees_with(from_lanes.next()??)),
    };
    batch.iter().map(verdict).collect()
}

/// Points whose sum is `of_base * G + of_key * Q`, for the base point `G` and the key `Q`.
fn summands<const BITS: usize>(key: &Multiples<Point, BITS>, [of_base, of_key]: [[u64; LIMBS]; 2]) -> Vec<Point> {
    let mut entries = Vec::with_capacity(BaseMultiples::<Point>::ROWS + Multiples::<Point, BITS>::ROWS);
    BASE_POINT.summands(of_base).chain(key.summands(of_key)).for_each(|entry| entries.push(entry));
    // Copy the table entries in a loop that does nothing else, so that many of their cache misses overlap.
    let mut points: Vec<Point> = entries.iter().map(|(point, _)| **point).collect();
    points.iter_mut().zip(entries).for_each(|(point, (_, is_negated))| *point = point.negated_if(is_negated));
    points
}

/// `r` plus the order of the curve, if that is below the prime.
fn plus_order(r: [u64; LIMBS]) -> Option<[u64; LIMBS]> {
    let (mut sum, mut carry) = ([0; LIMBS], 0);
    for (at, limb) in sum.iter_mut().enumerate() {
        let digit = u128::from(r[at]) + u128::from(ORDER[at]) + carry;
        (*limb, carry) = (digit as u64, digit >> 64);
    }
    let is_below_prime = carry == 0 && sum.iter().rev().lt(PRIME.iter().rev());
    is_below_prime.then_some(sum)
}

/// The precomputed multiples of the curve's base point `G`.
static BASE_POINT: LazyLock<BaseMultiples<Point>> = LazyLock::new(|| BaseMultiples::new(GENERATOR));

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use aws_lc_rs::digest::SHA256;
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, ParsedPublicKey};
    use fabric_proto::der;
    use p256::elliptic_curve::PrimeField as _;
    use p256::elliptic_curve::ops::Reduce as _;
    use p256::elliptic_curve::point::DecompressPoint as _;
    use p256::elliptic_curve::sec1::ToSec1Point as _;
    use p256::{AffinePoint, FieldBytes, ProjectivePoint, Scalar};

    use super::*;

    /// A signature without a private key: `s`, `r` and the point whose x is `r` determine the public key.
    fn signer(point: ProjectivePoint, [r, s, e]: [Scalar; 3]) -> Option<KeyOctets> {
        let key = (point * s - ProjectivePoint::GENERATOR * e) * Option::<Scalar>::from(r.invert())?;
        key.to_affine().to_sec1_point(false).as_bytes().try_into().ok()
    }

    /// The verdict of all kinds of tables on a signature. Asserts that it equals AWS-LC's.
    fn verdict(key: &KeyOctets, [r, s, e]: [Scalar; 3]) -> bool {
        let integers = [r, s].map(|scalar| der::write_unsigned(der::strip_leading_zeros(&scalar.to_repr())));
        let encoded = der::write(der::SEQUENCE, &integers.concat());
        let digest = Digest::import_less_safe(&e.to_repr(), &SHA256).unwrap();
        let library = ParsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key).unwrap();
        let expected = library.verify_digest_sig(&digest, &encoded).is_ok();
        let [narrow, portable, fastest] =
            [PreparedKey::narrow, PreparedKey::portable, PreparedKey::new].map(|prepare| {
                let pending = EcdsaSignature::parse_lenient(&encoded)
                    .and_then(|signature| PendingSignature::new(Arc::new(prepare(key)), &digest, &signature));
                pending.map_or(Some(false), |pending| pending.verify())
            });
        assert_eq!(
            [narrow, portable, fastest.or(portable)],
            [Some(expected); 3],
            "r {r:?}, s {s:?}, e {e:?}, key {key:02x?}"
        );
        expected
    }

    /// Scalars without any pattern, the same in every run.
    fn scalars() -> impl Iterator<Item = Scalar> {
        let digest = |number: u64| aws_lc_rs::digest::digest(&SHA256, &number.to_be_bytes());
        (0..).map(move |number| Scalar::reduce(&FieldBytes::try_from(digest(number).as_ref()).unwrap()))
    }

    fn x_of(point: ProjectivePoint) -> Scalar {
        let point = point.to_affine().to_sec1_point(false);
        Scalar::reduce(&FieldBytes::try_from(&point.as_bytes()[1..33]).unwrap())
    }

    #[test]
    fn the_verdict_is_that_of_the_library() {
        let mut scalars = scalars();
        for _ in 0..50 {
            let [k, s, e, other] = std::array::from_fn(|_| scalars.next().unwrap());
            let point = ProjectivePoint::GENERATOR * k;
            let r = x_of(point);
            let key = signer(point, [r, s, e]).unwrap();
            assert!(verdict(&key, [r, s, e]));
            assert!(verdict(&key, [r, -s, e]), "the opposite point has the same x");
            assert!(!verdict(&key, [r, s, other]));
            assert!(!verdict(&key, [r, other, e]));
            assert!(!verdict(&key, [other, s, e]));
        }
    }

    #[test]
    fn it_is_that_of_the_library_for_integers_at_the_ends() {
        let two_to = |bit: u64| (0..bit).fold(Scalar::ONE, |power, _| power.double());
        let mut ends: Vec<Scalar> = vec![Scalar::ZERO, Scalar::ONE, -Scalar::ONE, Scalar::from(2_u64)];
        // Scalars around the bit positions at which digits carry.
        ends.extend([4, 5, 6, 7, 8, 63, 64, 128, 192, 251, 252, 255].into_iter().flat_map(|bit| {
            let power = two_to(bit);
            [power, power - Scalar::ONE, -power, power.double() + power]
        }));
        let some = scalars().next().unwrap();
        let another = signer(ProjectivePoint::GENERATOR * some, [some, Scalar::ONE, Scalar::ONE]).unwrap();
        for end in ends {
            // With these values the factors of both points are `end` itself, digit for digit.
            let point = ProjectivePoint::GENERATOR * some;
            if let Some(inverse) = Option::<Scalar>::from(end.invert()) {
                let s = x_of(point) * inverse;
                let key = signer(point, [x_of(point), s, end * s]).unwrap();
                assert!(verdict(&key, [x_of(point), s, end * s]));
            }
            for (k, s, e) in [(some, some, end), (some, end, some), (end, some, some), (end, end, end)] {
                let point = ProjectivePoint::GENERATOR * k;
                let r = if k == Scalar::ZERO { some } else { x_of(point) };
                // The point at infinity is not a key.
                let Some(key) = signer(point, [r, s, e]) else { continue };
                assert_eq!(verdict(&key, [r, s, e]), s != Scalar::ZERO && k != Scalar::ZERO);
            }
            assert!(!verdict(&another, [end, some, some]) && !verdict(&another, [some, end, some]));
        }
    }

    /// `u1 G` and `u2 Q` are the same point, or opposite ones: adding points by the usual formula would divide by zero.
    #[test]
    fn it_is_that_of_the_library_where_both_halves_meet() {
        for secret in scalars().take(10) {
            let key = ProjectivePoint::GENERATOR * secret;
            let octets: KeyOctets = key.to_affine().to_sec1_point(false).as_bytes().try_into().unwrap();
            // With e = r d, u1 G = (e / s) G = (r / s) d G = u2 Q: their sum is 2 (r d / s) G.
            let r = x_of(ProjectivePoint::GENERATOR * secret.double());
            let s = r; // Then u2 is 1, and the sum 2 Q.
            assert!(verdict(&octets, [r, s, r * secret]));
            assert!(!verdict(&octets, [r, s, -(r * secret)]), "the point at infinity has no x");
        }
    }

    #[test]
    fn many_together_have_the_verdicts_that_each_has_alone() {
        let pending = |key: &Arc<PreparedKey>, [r, s, e]: [Scalar; 3]| {
            let least_first = |scalar: Scalar| scalar.to_repr().into_iter().rev().collect::<Vec<u8>>();
            let [r, s, e] = [r, s, e].map(|scalar| super::Scalar::decode(&least_first(scalar)).unwrap());
            PendingSignature { key: key.clone(), r, s, e }
        };
        let octets = |secret: Scalar| -> KeyOctets {
            (ProjectivePoint::GENERATOR * secret).to_affine().to_sec1_point(false).as_bytes().try_into().unwrap()
        };
        let prepared = |secret: Scalar| Arc::new(PreparedKey::portable(&octets(secret)));
        // The only two summands are 5 G and Q, next to each other: the same point, then opposite ones.
        let five = Scalar::from(5_u64);
        let r = x_of(ProjectivePoint::GENERATOR * five.double());
        let mut batch = vec![pending(&prepared(five), [r, r, r * five]), pending(&prepared(-five), [r, r, r * five])];
        let mut expected = vec![Some(true), Some(false)];
        let mut scalars = scalars();
        let secret = scalars.next().unwrap();
        let keys =
            [PreparedKey::portable, PreparedKey::narrow, PreparedKey::new].map(|new| Arc::new(new(&octets(secret))));
        for number in 0..300 {
            let [k, e, other] = std::array::from_fn(|_| scalars.next().unwrap());
            let r = x_of(ProjectivePoint::GENERATOR * k);
            let s = (e + r * secret) * k.invert().unwrap();
            let is_good = number % 3 != 0;
            batch.push(pending(&keys[(number % 5).min(2)], [r, s, if is_good { e } else { other }]));
            expected.push(Some(is_good));
        }
        for count in (0..24).chain([batch.len()]) {
            assert_eq!(verify_all(&batch[..count].iter().collect::<Vec<_>>()), expected[..count]);
        }
    }

    /// With `Q = G`, the first summands of both factors are equal or opposite. They meet in one lane, or between two.
    #[test]
    fn it_is_that_of_the_library_where_summands_coincide() {
        let key = ProjectivePoint::GENERATOR.to_affine().to_sec1_point(false).as_bytes().try_into().unwrap();
        let ones =
            |bits: u32, count| (0..count).fold(Scalar::ZERO, |sum, _| sum * Scalar::from(1_u64 << bits) + Scalar::ONE);
        for (of_base, of_key) in [(ones(10, 8), ones(7, 16)), (ones(10, 1), ones(7, 7)), (ones(10, 2), ones(7, 3))] {
            for of_key in [of_key, of_key - Scalar::from(2_u64)] {
                let r = x_of(ProjectivePoint::GENERATOR * (of_base + of_key));
                let s = r * of_key.invert().unwrap();
                assert!(verdict(&key, [r, s, of_base * s]));
                let (r, s) = (r.double(), s.double());
                assert!(!verdict(&key, [r, s, of_base * s]), "the same summands");
            }
        }
    }

    /// A point's x is compared modulo the order. Fewer than one signature in 2^128 has a larger x, so they are crafted
    /// here.
    #[test]
    fn it_is_that_of_the_library_for_points_whose_x_is_above_the_order() {
        let mut found = 0;
        for above in 0_u64..40 {
            let mut x = ORDER;
            x[0] += above;
            let mut octets = [0; 32];
            for (eight, limb) in octets.as_chunks_mut().0.iter_mut().zip(x.iter().rev()) {
                *eight = limb.to_be_bytes();
            }
            let point = AffinePoint::decompress(&FieldBytes::from(octets), 0.into());
            let Some(point) = Option::<AffinePoint>::from(point) else { continue };
            let r = Scalar::from(above);
            let some = scalars().next().unwrap();
            let Some(key) = signer(point.into(), [r, some, some]) else { continue };
            assert!(verdict(&key, [r, some, some]));
            assert!(!verdict(&key, [r + Scalar::ONE, some, some]));
            found += 1;
        }
        assert!(found > 10, "{found}");
    }

    #[test]
    fn only_what_stays_below_the_prime_is_added_to() {
        assert_eq!(plus_order([0; LIMBS]), Some(ORDER));
        assert_eq!(plus_order(ORDER), None);
        let difference = |from: [u64; LIMBS]| {
            let mut borrow = 0;
            std::array::from_fn(|at| {
                let digit = i128::from(from[at]) - i128::from(ORDER[at]) - borrow;
                borrow = i128::from(digit < 0);
                digit as u64
            })
        };
        let least_too_large: [u64; LIMBS] = difference(PRIME);
        assert_eq!(plus_order(least_too_large), None);
        let mut largest = least_too_large;
        largest[0] -= 1;
        assert!(plus_order(largest).is_some());
    }
}
