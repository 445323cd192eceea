//! The tables against the library, on ordinary signatures and on those about which implementations differ.

#![allow(clippy::unwrap_used)]

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use crrl::ed25519::{Point, Scalar};
use sha2::{Digest as _, Sha512};

use super::multiples::{Multiples, sum};
use super::*;

/// Scalars without any pattern, the same in every run.
fn scalar(number: u32) -> Scalar {
    Scalar::decode_reduce(&Sha512::digest(number.to_be_bytes()))
}

/// Signs as if `key` were `secret B` and `r` were `nonce B`.
fn sign(key: &[u8; 32], secret: Scalar, r: [u8; 32], nonce: Scalar, message: &[u8]) -> Signature {
    let k = Scalar::decode_reduce(&Sha512::digest([&r, key, message].concat()));
    Signature([r, (nonce + k * secret).encode()].concat().try_into().unwrap())
}

/// The key with this number, and its signature over a message.
fn signed(number: u32, message: &[u8]) -> ([u8; 32], Signature) {
    let pair = Ed25519KeyPair::from_seed_unchecked(&scalar(number).encode()).unwrap();
    (pair.public_key().as_ref().try_into().unwrap(), Signature(pair.sign(message).as_ref().try_into().unwrap()))
}

type Both = (PreparedKey<LARGE_BITS>, PreparedKey<SMALL_BITS>);

fn prepare(key: &[u8; 32]) -> Both {
    (PreparedKey::new(key).unwrap(), PreparedKey::new(key).unwrap())
}

/// The verdict of the tables, which has to be the library's.
fn verdict((key, (large, small)): (&[u8; 32], &Both), message: &[u8], signature: &Signature) -> bool {
    let is_good = large.verify(message, signature);
    assert_eq!(is_good, small.verify(message, signature));
    assert_eq!(is_good, verify_by_library(key, message, signature), "{key:02x?} {message:02x?} {:02x?}", signature.0);
    is_good
}

/// The eight points of small order, the neutral one first.
fn torsion() -> Vec<Point> {
    let points = (0..).filter_map(|number| Point::decode(&scalar(number).encode()));
    // The order times a point.
    let mut small = points.map(|point| point * -Scalar::ONE + point);
    let generator = small.find(|point| point.xdouble(2).isneutral() == 0).unwrap();
    (0..8_u64).map(|factor| generator * factor).collect()
}

/// Encodings whose `y` is not reduced, or whose `x` is zero and has a sign.
fn misspelled() -> Vec<[u8; 32]> {
    let octets = |first, between, last| std::array::from_fn(|at| [first, between, last][at.min(1) + at / 31]);
    let unreduced = (0xed..=0xff).flat_map(|first| [octets(first, 0xff, 0x7f), octets(first, 0xff, 0xff)]);
    unreduced.chain([octets(1, 0, 0x80), octets(0xec, 0xff, 0xff)]).collect()
}

#[test]
fn ordinary_signatures_hold_and_none_with_one_bit_changed() {
    for number in 0..8 {
        let key = signed(number, b"").0;
        let prepared = prepare(&key);
        for length in 0..256 {
            let message = vec![number as u8; length];
            let mut signature = signed(number, &message).1;
            assert!(verdict((&key, &prepared), &message, &signature));
            assert!(!verdict((&key, &prepared), b"another", &signature));
            signature.0[length / 8 + number as usize % 2 * 32] ^= 1 << (length % 8);
            assert!(!verdict((&key, &prepared), &message, &signature));
        }
    }
}

#[test]
fn s_must_be_reduced_and_r_must_be_the_very_bytes() {
    let (secret, nonce) = (scalar(0), scalar(1));
    let key = Point::mulgen(&secret).encode();
    let prepared = prepare(&key);
    let holds = |r, nonce| verdict((&key, &prepared), b"vote", &sign(&key, secret, r, nonce, b"vote"));
    for (at, small) in torsion().into_iter().enumerate() {
        // The equation with the cofactor holds for all of these.
        assert_eq!(holds((Point::mulgen(&nonce) + small).encode(), nonce), at == 0);
        assert_eq!(holds(small.encode(), Scalar::ZERO), at == 0);
    }
    assert!(misspelled().into_iter().all(|r| !holds(r, Scalar::ZERO)));
    let mut signature = sign(&key, secret, Point::mulgen(&nonce).encode(), nonce, b"vote");
    for _ in 0..15 {
        // Adds the order, as the largest scalar and a carry.
        let mut carry = 1;
        for (octet, summand) in signature.0[32..].iter_mut().zip((-Scalar::ONE).encode()) {
            [*octet, carry] = (u16::from(*octet) + u16::from(summand) + u16::from(carry)).to_le_bytes();
        }
        assert!(!verdict((&key, &prepared), b"vote", &signature));
    }
}

#[test]
fn unusual_keys_are_left_to_the_library_however_often_they_sign() {
    let (secret, nonce) = (scalar(0), scalar(1));
    let small = torsion().into_iter().map(|point| (point.encode(), Scalar::ZERO));
    let mixed = torsion().into_iter().skip(1).map(|point| ((Point::mulgen(&secret) + point).encode(), secret));
    let unusual = small.chain(mixed).chain(misspelled().into_iter().map(|key| (key, Scalar::ZERO)));
    let (verifier, mut accepted) = (Verifier::default(), 0);
    for (key, secret) in unusual {
        (0..SIGNATURES_BEFORE_LARGE_TABLE).for_each(|_| verifier.keys.count(&key));
        for message in 0..16 {
            let signature = sign(&key, secret, Point::mulgen(&nonce).encode(), nonce, &[message]);
            let is_good = verifier.verify(&key, &[message], &signature);
            assert_eq!(is_good, verify_by_library(&key, &[message], &signature));
            accepted += usize::from(is_good);
        }
    }
    assert!(accepted > 16 && verifier.keys.large.len() + verifier.keys.small.len() == 0, "{accepted}");
}

#[test]
fn digits_carry_correctly() {
    fn check<const BITS: usize>() {
        let multiples = Multiples::<BITS>::new(Point::BASE);
        let powers = std::iter::successors(Some(Scalar::ONE), |power| Some(*power + *power)).take(253);
        let half = Scalar::from_u64(1 << (BITS - 1));
        let halves = (1..252 / BITS).fold(half, |sum, _| sum * (half + half) + half);
        for factor in powers.chain([halves]).flat_map(|one| [one, one - Scalar::ONE, one + Scalar::ONE, -one]) {
            let sum = sum(&multiples.summands(factor).collect::<Vec<_>>());
            assert_eq!(sum.encode(), Point::mulgen(&factor).encode(), "{:02x?}", factor.encode());
        }
    }
    check::<SMALL_BITS>();
    check::<LARGE_BITS>();
    check::<10>();
}

#[test]
fn only_valid_signatures_earn_a_table_and_invented_frontends_displace_no_busy_one() {
    let (verifier, (key, signature)) = (Verifier::default(), signed(0, b"vote"));
    let tables = |keys: &FrequentKeys| (keys.small.len(), keys.large.len());
    for valid in 0..SIGNATURES_BEFORE_LARGE_TABLE {
        assert!(!verifier.verify(&key, b"another", &signature));
        assert_eq!(tables(&verifier.keys), (usize::from(valid >= SIGNATURES_BEFORE_SMALL_TABLE), 0));
        assert!(verifier.verify(&key, b"vote", &signature));
    }
    for number in 1..=LARGE_TABLES_MAX as u32 + 3 {
        let invented = signed(number, b"").0;
        (0..SIGNATURES_BEFORE_LARGE_TABLE).for_each(|_| verifier.keys.count(&invented));
    }
    assert_eq!(tables(&verifier.keys), (4, LARGE_TABLES_MAX));
    assert!(verifier.keys.large.get(&key, 0).is_some());
    assert!(verifier.verify(&key, b"vote", &signature) && !verifier.is_off.load(Relaxed));
}

#[test]
fn only_a_silent_key_loses_its_table_to_another() {
    let (tables, keys) = (Tables::<SMALL_BITS>::new(2), [0, 1, 2].map(|number| signed(number, b"").0));
    assert!(keys[..2].iter().all(|key| tables.offer(key, 0, || PreparedKey::new(key))));
    assert!(tables.get(&keys[0], 1).is_some());
    assert!(!tables.offer(&keys[2], tables::IDLE_VERIFICATIONS_MAX - 1, || panic!("a table without space")));
    assert!(tables.offer(&keys[2], tables::IDLE_VERIFICATIONS_MAX, || PreparedKey::new(&keys[2])));
    assert_eq!(keys.map(|key| tables.get(&key, tables::IDLE_VERIFICATIONS_MAX).is_some()), [true, false, true]);
}

#[test]
fn a_wrong_table_is_overruled_and_ends_the_use_of_tables() {
    let ((key, own), (other, foreign)) = (signed(0, b"vote"), signed(1, b"vote"));
    for (first, is_good) in [(&own, true), (&foreign, false)] {
        let verifier = Verifier::default();
        verifier.keys.large.offer(&key, 0, || PreparedKey::new(&other));
        assert_eq!(verifier.verify(&key, b"vote", first), is_good);
        assert!(verifier.is_off.load(Relaxed));
        assert!((0..3).all(|_| !verifier.verify(&key, b"vote", &foreign)));
    }
}
