//! Tests of the modular arithmetic against fiat-crypto.
//!
//! The code of fiat-crypto is generated with a machine-checked proof of correctness, but takes twice as long as ours.

use fiat_crypto::{p256_64 as field, p256_scalar_64 as scalar};
use p256::U256;

use super::{FieldElement, LIMBS, ORDER, PRIME, Scalar, limbs};

type Limbs = [u64; LIMBS];

/// A sum, a difference, a product and a square by fiat-crypto, of integers below the modulus.
type Proven = fn(Limbs, Limbs) -> [Limbs; 4];

macro_rules! proven {
    ($module:ident, $add:ident, $sub:ident, $mul:ident, $square:ident, $to:ident, $from:ident, $montgomery:ident, $plain:ident) => {
        |a, b| {
            let montgomery = |limbs| {
                let mut element = $module::$montgomery([0; LIMBS]);
                $module::$to(&mut element, &$module::$plain(limbs));
                element
            };
            let (a, b) = (montgomery(a), montgomery(b));
            let mut results = [(); 4].map(|()| $module::$montgomery([0; LIMBS]));
            let [sum, difference, product, square] = &mut results;
            $module::$add(sum, &a, &b);
            $module::$sub(difference, &a, &b);
            $module::$mul(product, &a, &b);
            $module::$square(square, &a);
            results.map(|result| {
                let mut plain = $module::$plain([0; LIMBS]);
                $module::$from(&mut plain, &result);
                plain.0
            })
        }
    };
}

const PROVEN_FIELD: Proven = proven!(
    field,
    fiat_p256_add,
    fiat_p256_sub,
    fiat_p256_mul,
    fiat_p256_square,
    fiat_p256_to_montgomery,
    fiat_p256_from_montgomery,
    fiat_p256_montgomery_domain_field_element,
    fiat_p256_non_montgomery_domain_field_element
);
const PROVEN_SCALAR: Proven = proven!(
    scalar,
    fiat_p256_scalar_add,
    fiat_p256_scalar_sub,
    fiat_p256_scalar_mul,
    fiat_p256_scalar_square,
    fiat_p256_scalar_to_montgomery,
    fiat_p256_scalar_from_montgomery,
    fiat_p256_scalar_montgomery_domain_field_element,
    fiat_p256_scalar_non_montgomery_domain_field_element
);

/// Integers of 256 bits whose limbs are those at which carries begin and end, the modulus and its neighbours among
/// them. In an order without a pattern.
pub(super) fn integers(modulus: Limbs) -> Vec<Limbs> {
    let mut ends = vec![0, 1, u64::MAX, 0xffff_ffff, 0xffff_ffff_0000_0001];
    ends.extend([modulus[0] - 1, modulus[0].wrapping_add(1)]);
    let count = ends.len().pow(4);
    let digit = |number: usize, at: u32| ends[number / ends.len().pow(at) % ends.len()];
    let mut integers: Vec<Limbs> =
        (0..count).map(|at| at * 1009 % count).map(|number| [0, 1, 2, 3].map(|at| digit(number, at))).collect();
    integers.push(modulus);
    integers
}

fn reduced(limbs: Limbs, modulus: Limbs) -> Limbs {
    let (value, modulus) = (U256::from_words(limbs), U256::from_words(modulus));
    if value < modulus { limbs } else { value.wrapping_sub(&modulus).to_words() }
}

/// Compares a chain of operations with fiat-crypto. Each result, in its internal form, is an operand of the next step.
macro_rules! compare {
    ($element:ident, $modulus:expr, $proven:expr) => {
        let integers = integers($modulus);
        let element = |[a, b, c, d]: Limbs| $element::from_w64le(a, b, c, d);
        let value = |element: $element| limbs(&element.encode32());
        for (at, &first) in integers.iter().enumerate() {
            let mut ours = element(first);
            assert_eq!(value(ours), reduced(first, $modulus));
            for step in 1..20 {
                let other = integers[(at + step * step * 37) % integers.len()];
                let a = value(ours);
                let results = [ours + element(other), ours - element(other), ours * element(other), ours.square()];
                let expected = $proven(a, reduced(other, $modulus));
                assert_eq!(results.map(value), expected, "{a:x?} and {other:x?}");
                assert_eq!(value(ours.mul2()), $proven(a, a)[0]);
                assert_eq!(value(ours.mul3()), $proven($proven(a, a)[0], a)[0]);
                assert_eq!(value(-ours), $proven([0; LIMBS], a)[1]);
                assert_eq!(ours.iszero() != 0, a == [0; LIMBS]);
                let inverse = $element::ONE / ours;
                assert_eq!(value(inverse * ours), if a == [0; LIMBS] { a } else { [1, 0, 0, 0] });
                ours = results[step % 4];
            }
        }
    };
}

#[test]
fn in_the_field_it_computes_what_proven_code_does() {
    compare!(FieldElement, PRIME, PROVEN_FIELD);
}

#[test]
fn modulo_the_order_it_computes_what_proven_code_does() {
    compare!(Scalar, ORDER, PROVEN_SCALAR);
}
