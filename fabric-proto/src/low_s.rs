//! Low-S normalisation of the ECDSA signatures that our own keys produce.
//!
//! For each signature `(r, s)` the pair `(r, n - s)` verifies as well; Fabric accepts only the one with `s <= n / 2`
//! (fabric-channel/CONTRACT.md#signing). Signing libraries do not apply that rule, so every signature is normalised
//! here before it is sent. Parsing is strict DER. Signatures of others, in which Go allows trailing bytes, are parsed
//! by [`EcdsaSignature::parse_lenient`].

use crate::ecdsa::{self, EcdsaSignature};

/// The curves of signing keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Curve {
    /// NIST P-256, what Fabric's tools generate.
    P256,
    /// NIST P-384.
    P384,
}

/// Normalises a DER signature so that `s <= n / 2`.
pub fn to_low_s(curve: Curve, signature: &[u8]) -> Result<Vec<u8>, SignatureFormError> {
    parse(curve, signature)?.encode_low_s(curve.into()).ok_or(SignatureFormError::OutOfRange)
}

/// True if `s <= n / 2` in a DER signature.
pub fn is_low_s(curve: Curve, signature: &[u8]) -> Result<bool, SignatureFormError> {
    Ok(parse(curve, signature)?.is_low_s(curve.into()))
}

/// Why bytes are not a signature under the curve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SignatureFormError {
    /// Not the DER of `SEQUENCE { r INTEGER, s INTEGER }` with two positive integers.
    #[error("signature is not the DER of two positive integers")]
    Malformed,
    /// An integer is not below the order of the curve.
    #[error("signature has an integer outside the order of the curve")]
    OutOfRange,
}

impl From<Curve> for ecdsa::Curve {
    fn from(curve: Curve) -> Self {
        match curve {
            Curve::P256 => Self::P256,
            Curve::P384 => Self::P384,
        }
    }
}

fn parse(curve: Curve, signature: &[u8]) -> Result<EcdsaSignature<'_>, SignatureFormError> {
    let parsed = EcdsaSignature::parse_strict(signature).ok_or(SignatureFormError::Malformed)?;
    parsed.is_in_range(curve.into()).then_some(parsed).ok_or(SignatureFormError::OutOfRange)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::ecdsa::encode;

    fn order(curve: Curve) -> &'static [u8] {
        ecdsa::Curve::from(curve).order()
    }

    /// The largest low `s`, `(n - 1) / 2`, by shifting.
    fn half(curve: Curve) -> Vec<u8> {
        let mut carry = 0;
        let shift = |octet: &u8| {
            let shifted = octet >> 1 | carry;
            carry = octet << 7;
            shifted
        };
        order(curve).iter().map(shift).collect()
    }

    fn plus_one(mut magnitude: Vec<u8>) -> Vec<u8> {
        for octet in magnitude.iter_mut().rev() {
            *octet = octet.wrapping_add(1);
            if *octet != 0 {
                break;
            }
        }
        magnitude
    }

    #[test]
    fn the_middle_is_low_and_its_successor_is_not() {
        for curve in [Curve::P256, Curve::P384] {
            let low = encode(&[5], &half(curve));
            let high = encode(&[5], &plus_one(half(curve)));
            assert_eq!(is_low_s(curve, &low), Ok(true));
            assert_eq!(is_low_s(curve, &high), Ok(false));
            assert_eq!(to_low_s(curve, &low).unwrap(), low);
            assert_eq!(to_low_s(curve, &high).unwrap(), low);
        }
    }

    #[test]
    fn the_ends_of_the_range() {
        for curve in [Curve::P256, Curve::P384] {
            let one = encode(&[1], &[1]);
            let last = encode(&[1], &ecdsa::Curve::from(curve).complement(&[1]).unwrap());
            assert_eq!(is_low_s(curve, &one), Ok(true));
            assert_eq!(to_low_s(curve, &last).unwrap(), one);
            let out_of_range = Err(SignatureFormError::OutOfRange);
            assert_eq!(is_low_s(curve, &encode(&[1], order(curve))), out_of_range);
            assert_eq!(is_low_s(curve, &encode(order(curve), &[1])), out_of_range);
            assert_eq!(is_low_s(curve, &encode(&[1], &[1; 49])), out_of_range);
        }
    }

    #[test]
    fn other_bytes_are_refused() {
        let good = encode(&[9; 32], &[9; 32]);
        let mut trailing = good.clone();
        trailing.push(0);
        let cases: [&[u8]; 6] = [
            b"",
            b"\x30\x00",
            b"\x30\x03\x02\x01\x01",                         // one integer
            b"\x30\x06\x02\x01\x00\x02\x01\x01",             // r = 0
            b"\x30\x09\x02\x01\x01\x02\x01\x01\x02\x01\x01", // three integers
            &trailing,
        ];
        for case in cases {
            assert_eq!(to_low_s(Curve::P256, case), Err(SignatureFormError::Malformed), "{case:?}");
        }
        for cut in 0..good.len() {
            assert_eq!(is_low_s(Curve::P256, &good[..cut]), Err(SignatureFormError::Malformed));
        }
    }
}
