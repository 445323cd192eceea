//! Keys on the curve P-224, which Go supports but aws-lc-rs lacks.

use fabric_proto::ecdsa::EcdsaSignature;
use p224::ecdsa::signature::hazmat::PrehashVerifier as _;
use p224::ecdsa::{Signature, VerifyingKey};

#[derive(Clone, Debug)]
pub(crate) struct P224Key(VerifyingKey);

impl P224Key {
    /// Parses an uncompressed point; None if it is not on the curve.
    pub(crate) fn read(octets: &[u8]) -> Option<Self> {
        VerifyingKey::from_sec1_bytes(octets).ok().map(Self)
    }

    /// True if the signature is valid for this digest.
    pub(crate) fn verifies(&self, digest: &[u8], signature: &EcdsaSignature<'_>) -> bool {
        let scalars = signature.padded::<28>();
        let signature = scalars.and_then(|(r, s)| Signature::from_scalars(r, s).ok());
        signature.is_some_and(|signature| self.0.verify_prehash(digest, &signature).is_ok())
    }
}
