//! An Ed25519 key prepared for verifying many signatures.
//!
//! The rule is that of aws-lc-rs: `S` is below the order, and `S B - k A` encodes to the bytes of `R`, without the
//! cofactor (RFC 8032, 5.1.7). Implementations differ on keys that are encoded in an unusual way or lie outside the
//! subgroup of prime order, so those are not prepared. All inputs are public, so nothing is constant-time.

use std::sync::LazyLock;

use crrl::ed25519::{Point, Scalar};
use mod_smart::Signature;
use sha2::{Digest as _, Sha512};

use super::multiples::{Multiples, sum};

/// An Ed25519 public key `A` with a table of multiples of `-A`, for scalars in digits of `BITS` bits.
pub(super) struct PreparedKey<const BITS: usize> {
    octets: [u8; 32],
    opposite: Multiples<BITS>,
}

impl<const BITS: usize> PreparedKey<BITS> {
    /// Builds the table for a public key. `None` unless `octets` are the canonical encoding of a point of prime order.
    pub(super) fn new(octets: &[u8; 32]) -> Option<Self> {
        let point = Point::decode(octets)?;
        let is_usual = point.encode() == *octets && point.isneutral() == 0 && point.is_in_subgroup() != 0;
        is_usual.then(|| Self { octets: *octets, opposite: Multiples::new(-point) })
    }

    pub(super) fn verify(&self, message: &[u8], signature: &Signature) -> bool {
        let (r, s) = signature.0.split_at(32);
        let Some(s) = Scalar::decode(s) else {
            return false;
        };
        let k = Sha512::new().chain_update(r).chain_update(self.octets).chain_update(message).finalize();
        let mut summands = Vec::with_capacity(BaseMultiples::ROWS + Multiples::<BITS>::ROWS);
        summands.extend(BASE_POINT.summands(s));
        summands.extend(self.opposite.summands(Scalar::decode_reduce(&k)));
        // Refuse an `R` of all zeros: it encodes a point outside the subgroup, which only broken arithmetic gives,
        // whatever the message.
        sum(&summands).encode() == r && r != [0; 32]
    }
}

/// The table of the base point, which takes 1.6 MiB.
type BaseMultiples = Multiples<10>;

static BASE_POINT: LazyLock<BaseMultiples> = LazyLock::new(|| Multiples::new(Point::BASE));
