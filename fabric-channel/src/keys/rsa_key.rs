//! RSA public keys. Go parses more keys than it verifies with, and accepts more encodings than AWS-LC does.

use fabric_proto::der::{self, Elements, number};

/// An RSA public key whose modulus and exponent are both positive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RsaKey<'a> {
    /// Big-endian, without leading zeros.
    modulus: &'a [u8],
    exponent: i64,
}

impl<'a> RsaKey<'a> {
    /// Parses a PKCS #1 key. Ignores what follows the exponent.
    pub(crate) fn read(octets: &'a [u8]) -> Option<Self> {
        let mut key = Elements::new(octets).inside(der::SEQUENCE)?;
        let (modulus, exponent) = (key.integer()?, number(key.integer()?)?);
        let are_positive = modulus[0] & 0x80 == 0 && modulus != [0] && exponent > 0;
        are_positive.then(|| Self { modulus: der::strip_leading_zeros(modulus), exponent })
    }

    /// Encodes the key in the only form that AWS-LC accepts.
    pub(crate) fn encode(self) -> Vec<u8> {
        der::write(der::SEQUENCE, &[self.modulus, &self.exponent.to_be_bytes()].map(der::write_unsigned).concat())
    }

    pub(crate) fn bits(self) -> usize {
        8 * self.modulus.len() - self.modulus[0].leading_zeros() as usize
    }

    /// False if Go verifies no signature with this key.
    pub(crate) fn is_usable(self) -> bool {
        let are_odd = self.exponent % 2 == 1 && self.modulus.last().is_some_and(|octet| octet % 2 == 1);
        are_odd && (3..1 << 31).contains(&self.exponent) && self.bits() >= 1024
    }

    /// False if Go refuses this signature before it computes anything.
    pub(crate) fn could_make(self, signature: &[u8]) -> bool {
        self.is_usable() && signature.len() == self.modulus.len()
    }
}
