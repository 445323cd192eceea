//! ECDSA signatures as Fabric accepts them: in DER, with an `s` no greater than `n - s` (low-S).
//!
//! Lenient parsing follows Go's `encoding/asn1` as Fabric uses it: it ignores bytes after the structure and elements
//! after `s`, and Fabric verifies the re-encoding of `(r, s)`. See fabric-channel/CONTRACT.md#signing and
//! fabric-channel/CONTRACT.md#identity-validation, steps 2 and 7.

use crate::der;

/// The NIST curves that certificates of a channel may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Curve {
    /// NIST P-224.
    P224,
    /// NIST P-256, what Fabric's tools generate.
    P256,
    /// NIST P-384.
    P384,
    /// NIST P-521.
    P521,
}

impl Curve {
    /// The order of the base point, big-endian.
    pub(crate) fn order(self) -> &'static [u8] {
        match self {
            Self::P224 => &ORDER_P224,
            Self::P256 => &ORDER_P256,
            Self::P384 => &ORDER_P384,
            Self::P521 => &ORDER_P521,
        }
    }

    /// `n - s`, where `n` is the order of the curve, padded to the length of `n`. `None` if `s` is above `n`.
    pub(crate) fn complement(self, s: &[u8]) -> Option<Vec<u8>> {
        let order = self.order();
        let padding = order.len().checked_sub(s.len())?;
        let mut difference = vec![0; order.len()];
        let mut borrow = 0i16;
        for index in (0..order.len()).rev() {
            let subtrahend = index.checked_sub(padding).map_or(0, |at| s[at]);
            let digit = i16::from(order[index]) - i16::from(subtrahend) - borrow;
            borrow = i16::from(digit < 0);
            difference[index] = digit.rem_euclid(256) as u8;
        }
        (borrow == 0).then_some(difference)
    }
}

/// A parsed signature. Both integers are positive and have no leading zeros.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EcdsaSignature<'a> {
    r: &'a [u8],
    s: &'a [u8],
}

impl<'a> EcdsaSignature<'a> {
    /// The signature with these big-endian integers. `None` if one is zero.
    pub fn new(r: &'a [u8], s: &'a [u8]) -> Option<Self> {
        let positive = |octets: &'a [u8]| Some(&octets[octets.iter().position(|octet| *octet != 0)?..]);
        Some(Self { r: positive(r)?, s: positive(s)? })
    }

    /// Reads `SEQUENCE { r INTEGER, s INTEGER }` as Fabric does: ignores elements after `s` and bytes after the
    /// sequence. `None` if it is malformed or an integer is not positive.
    pub fn parse_lenient(der: &'a [u8]) -> Option<Self> {
        Self::read(der).map(|(signature, _)| signature)
    }

    /// Reads `SEQUENCE { r INTEGER, s INTEGER }` strictly: nothing may follow `s` or the sequence.
    pub fn parse_strict(der: &'a [u8]) -> Option<Self> {
        Self::read(der).and_then(|(signature, is_exact)| is_exact.then_some(signature))
    }

    /// Parses a DER signature. The flag is true if no bytes follow `s` or the sequence.
    fn read(der: &'a [u8]) -> Option<(Self, bool)> {
        let sequence = der::read_tagged(der, der::SEQUENCE)?;
        let (r, rest) = der::read_positive(sequence.content)?;
        let (s, rest) = der::read_positive(rest)?;
        Some((Self { r, s }, rest.is_empty() && sequence.rest.is_empty()))
    }

    /// True if both integers are below the order of the curve.
    pub(crate) fn is_in_range(&self, curve: Curve) -> bool {
        !is_at_most(curve.order(), self.r) && !is_at_most(curve.order(), self.s)
    }

    /// True when `s` is at most half the order of the curve.
    pub fn is_low_s(&self, curve: Curve) -> bool {
        let order = curve.order();
        let Some(padding) = order.len().checked_sub(self.s.len()) else {
            return false;
        };
        let half = order.iter().zip([&0].into_iter().chain(order)).map(|(octet, above)| octet >> 1 | above << 7);
        std::iter::repeat_n(0, padding).chain(self.s.iter().copied()).le(half)
    }

    /// `r` and `s`, padded with leading zeros to `LENGTH` bytes. `None` if one is longer.
    pub fn padded<const LENGTH: usize>(&self) -> Option<([u8; LENGTH], [u8; LENGTH])> {
        let padded = |magnitude: &[u8]| {
            let mut octets = [0; LENGTH];
            octets[LENGTH.checked_sub(magnitude.len())?..].copy_from_slice(magnitude);
            Some(octets)
        };
        Some((padded(self.r)?, padded(self.s)?))
    }

    /// The signature in minimal DER, with `s` unchanged.
    pub fn encode(&self) -> Vec<u8> {
        encode(self.r, self.s)
    }

    /// The signature in DER with the smaller of `s` and `n - s`; `None` when `s` is above the order.
    pub fn encode_low_s(&self, curve: Curve) -> Option<Vec<u8>> {
        if self.is_low_s(curve) {
            return Some(self.encode());
        }
        Some(encode(self.r, &curve.complement(self.s)?))
    }
}

pub(crate) fn encode(r: &[u8], s: &[u8]) -> Vec<u8> {
    let mut content = der::write_unsigned(r);
    der::push_unsigned(&mut content, s);
    der::write(der::SEQUENCE, &content)
}

/// True if `left <= right`, for big-endian unsigned integers without leading zeros.
fn is_at_most(left: &[u8], right: &[u8]) -> bool {
    (left.len(), left) <= (right.len(), right)
}

const ORDER_P224: [u8; 28] = [
    0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x16, 0xa2, 0xe0, 0xb8, 0xf0,
    0x3e, 0x13, 0xdd, 0x29, 0x45, 0x5c, 0x5c, 0x2a, 0x3d,
];
const ORDER_P256: [u8; 32] = [
    0xff, 0xff, 0xff, 0xff, 0x00, 0x00, 0x00, 0x00, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xbc, 0xe6, 0xfa,
    0xad, 0xa7, 0x17, 0x9e, 0x84, 0xf3, 0xb9, 0xca, 0xc2, 0xfc, 0x63, 0x25, 0x51,
];
const ORDER_P384: [u8; 48] = [
    0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
    0xff, 0xff, 0xff, 0xff, 0xff, 0xc7, 0x63, 0x4d, 0x81, 0xf4, 0x37, 0x2d, 0xdf, 0x58, 0x1a, 0x0d, 0xb2, 0x48, 0xb0,
    0xa7, 0x7a, 0xec, 0xec, 0x19, 0x6a, 0xcc, 0xc5, 0x29, 0x73,
];
const ORDER_P521: [u8; 66] = [
    0x01, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
    0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xfa, 0x51, 0x86, 0x87, 0x83,
    0xbf, 0x2f, 0x96, 0x6b, 0x7f, 0xcc, 0x01, 0x48, 0xf7, 0x09, 0xa5, 0xd0, 0x3b, 0xb5, 0xc9, 0xb8, 0x89, 0x9c, 0x47,
    0xae, 0xbb, 0x6f, 0xb7, 0x1e, 0x91, 0x38, 0x64, 0x09,
];

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn exactly_one_of_s_and_its_complement_is_low() {
        for curve in [Curve::P224, Curve::P256, Curve::P384, Curve::P521] {
            let order = curve.order();
            // The two values next to half the order, and the extremes.
            let mut half: Vec<u8> = Vec::new();
            let mut carry = 0u8;
            for digit in order {
                half.push(digit >> 1 | carry << 7);
                carry = digit & 1;
            }
            for (s, is_low) in [(vec![1u8], true), (half.clone(), true)] {
                let low = encode(&[5], &s);
                let low = EcdsaSignature::parse_lenient(&low).unwrap();
                assert_eq!(low.is_low_s(curve), is_low);
                let high = encode(&[5], &curve.complement(low.s).unwrap());
                let high = EcdsaSignature::parse_lenient(&high).unwrap();
                assert!(!high.is_low_s(curve));
                assert_eq!(high.encode_low_s(curve).unwrap(), low.encode());
            }
            let too_big = encode(&[5], order);
            let equal = EcdsaSignature::parse_lenient(&too_big).unwrap();
            // n - n is zero, which no signature may be turned into.
            assert!(!equal.is_low_s(curve));
        }
    }

    #[test]
    fn parsing_is_as_lenient_as_go_and_no_more() {
        let good = encode(&[1, 2], &[3]);
        let mut trailing = good.clone();
        trailing.push(9);
        assert_eq!(
            EcdsaSignature::parse_lenient(&trailing).unwrap().encode(),
            good,
            "bytes after the structure are ignored"
        );
        let third = der::write(der::SEQUENCE, &[&good[2..], &[0x02, 0x01, 0x07][..]].concat());
        assert_eq!(EcdsaSignature::parse_lenient(&third).unwrap().encode(), good);
        for bad in [
            &[0x30, 0x06, 2, 1, 1, 2, 1, 0][..],
            &[0x30, 0x06, 2, 1, 0x81, 2, 1, 1],
            &[0x30, 0x07, 2, 2, 0, 1, 2, 1, 1],
            &[0x30, 0x03, 2, 1, 1],
            &[0x31, 0x06, 2, 1, 1, 2, 1, 1],
            &[],
        ] {
            assert_eq!(EcdsaSignature::parse_lenient(bad), None, "{bad:02x?}");
        }
    }
}
