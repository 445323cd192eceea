//! Keys on the curve P-224, which the library of all other verifications does not know. Go does.

use fabric_proto::ecdsa::EcdsaSignature;
use p224::ecdsa::signature::hazmat::PrehashVerifier as _;
use p224::ecdsa::{Signature, VerifyingKey};

/// A key, ready to verify.
#[derive(Clone, Debug)]
pub(crate) struct P224Key(VerifyingKey);

impl P224Key {
    /// An uncompressed point, if it is one of the curve.
    pub(crate) fn read(octets: &[u8]) -> Option<Self> {
        VerifyingKey::from_sec1_bytes(octets).ok().map(Self)
    }

    /// Is this a signature over what has this digest?
    pub(crate) fn verifies(&self, digest: &[u8], signature: &EcdsaSignature<'_>) -> bool {
        let scalars = signature.padded::<28>();
        let signature = scalars.and_then(|(r, s)| Signature::from_scalars(r, s).ok());
        signature.is_some_and(|signature| self.0.verify_prehash(digest, &signature).is_ok())
    }
}
