//! Verification of the signatures that Fabric's identities make.
//!
//! ECDSA signs the SHA-256 digest on every curve, or the SHA3-256 digest if the MSP says so, and must have a low S.
//! Ed25519 signs the message itself. See docs/fabric-contract.md#signing and
//! docs/fabric-contract.md#identity-validation, step 7.

use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::signature::ParsedPublicKey;
use fabric_proto::ecdsa::EcdsaSignature;
use thiserror::Error;

use super::PublicKey;
use crate::keys::algorithm::KeyAlgorithm;
use crate::keys::cross_check::TABLES;
use crate::keys::prepared_key::{self, PendingSignature};
use crate::keys::table_cache::FrequentKey;

/// The hash over which the members of an MSP make ECDSA signatures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SigningHash {
    /// Family SHA2, the default: SHA-256.
    Sha256,
    /// Family SHA3: SHA3-256.
    Sha3,
    /// A family that Fabric does not know, under which no ECDSA signature is valid.
    Unknown,
}

/// Why a Fabric signature is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum SignatureError {
    /// Not two positive integers in DER.
    #[error("signature is not a DER encoded ECDSA signature")]
    Malformed,
    /// `s` is above half the order of the curve.
    #[error("signature has a high S value")]
    HighS,
    /// The signature is not valid for this key and message.
    #[error("signature does not verify")]
    Wrong,
    /// The signer's key or hash is of a kind this implementation does not verify.
    #[error("signatures of this kind of key or hash are not supported")]
    Unsupported,
}

impl PublicKey {
    /// Verifies a Fabric signature: ECDSA with SHA-256 and low-S in DER, or Ed25519 over the message.
    ///
    /// # Errors
    /// [`SignatureError`]; anyone can send a wrong signature, so this is never our fault.
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> Result<(), SignatureError> {
        self.verify_over(SigningHash::Sha256, message, signature)
    }

    /// As [`Self::verify`], with the hash of the signer's MSP, which Ed25519 ignores. Uses only the library: replicas
    /// must reach the same verdict, and tables depend on what a process has verified before.
    pub(crate) fn verify_over(
        &self,
        hash: SigningHash,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), SignatureError> {
        self.verification(hash, message, signature, None)?.verdict()
    }

    /// Starts a verification. If the key has a table, the costly part is deferred so that it can be batched.
    pub(crate) fn begin_verifying(&self, hash: SigningHash, message: &[u8], signature: &[u8]) -> Verification {
        let frequent = self.0.p256.as_ref();
        self.verification(hash, message, signature, frequent).unwrap_or_else(|error| Verification::Done(Err(error)))
    }

    fn verification(
        &self,
        hash: SigningHash,
        message: &[u8],
        signature: &[u8],
        frequent: Option<&FrequentKey>,
    ) -> Result<Verification, SignatureError> {
        let key = self.0.fabric_key.as_ref().ok_or(SignatureError::Unsupported);
        let KeyAlgorithm::Ecdsa(curve) = self.0.algorithm else {
            return Ok(Verification::Done(good_or_wrong(key?.verify_sig(message, signature).is_ok())));
        };
        let parsed = EcdsaSignature::parse_lenient(signature).ok_or(SignatureError::Malformed)?;
        if !parsed.is_low_s(curve) {
            return Err(SignatureError::HighS);
        }
        let digest = match hash {
            SigningHash::Sha256 => digest::digest(&digest::SHA256, message),
            // The library supports these curves with SHA-2 only. ECDSA does not depend on which function made a digest,
            // so this one is imported as SHA-256, which has the same length.
            SigningHash::Sha3 => {
                Digest::import_less_safe(digest::digest(&digest::SHA3_256, message).as_ref(), &digest::SHA256)
                    .map_err(|_| SignatureError::Unsupported)?
            }
            SigningHash::Unknown => return Err(SignatureError::Unsupported),
        };
        if let Some(key) = &self.0.p224 {
            return Ok(Verification::Done(good_or_wrong(key.verifies(digest.as_ref(), &parsed))));
        }
        let key = key?;
        let pending =
            frequent.and_then(FrequentKey::prepared).and_then(|table| PendingSignature::new(table, &digest, &parsed));
        let check = LibraryCheck { key: self.clone(), digest, signature: parsed.encode() };
        Ok(match pending {
            Some(pending) => Verification::Pending(pending, Box::new(check)),
            None => Verification::Done(good_or_wrong(check.verify(key))),
        })
    }
}

/// A signature that is being verified.
#[derive(Debug)]
pub(crate) enum Verification {
    Done(Result<(), SignatureError>),
    /// The curve arithmetic is still to be done.
    Pending(PendingSignature, Box<LibraryCheck>),
}

/// The inputs with which the library cross-checks a signature.
#[derive(Debug)]
pub(crate) struct LibraryCheck {
    key: PublicKey,
    digest: Digest,
    signature: Vec<u8>,
}

impl LibraryCheck {
    fn verify(&self, key: &ParsedPublicKey) -> bool {
        key.verify_digest_sig(&self.digest, &self.signature).is_ok()
    }
}

impl Verification {
    /// Verifies all pending signatures as one batch.
    pub(crate) fn finish_all<'a>(verifications: impl Iterator<Item = &'a mut Self>) {
        let batch = verifications.filter_map(|verification| match verification {
            Self::Done(_) => None,
            Self::Pending(pending, _) => Some(pending),
        });
        prepared_key::verify_all(&mut batch.collect::<Vec<_>>());
    }

    /// The verdict; verifies the signature first if it is still pending.
    pub(crate) fn verdict(self) -> Result<(), SignatureError> {
        match self {
            Self::Done(verdict) => verdict,
            Self::Pending(pending, check) => {
                let by_library = || check.key.0.fabric_key.as_ref().is_some_and(|key| check.verify(key));
                good_or_wrong(TABLES.confirm(pending.verify(), by_library))
            }
        }
    }
}

fn good_or_wrong(is_good: bool) -> Result<(), SignatureError> {
    is_good.then_some(()).ok_or(SignatureError::Wrong)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use p256::ecdsa::signature::hazmat::PrehashSigner as _;
    use p256::ecdsa::{Signature, SigningKey};
    use p256::pkcs8::EncodePublicKey as _;

    use super::*;

    #[test]
    fn a_key_judges_its_thousandth_signature_as_it_does_its_first() {
        for (signing_hash, algorithm) in
            [(SigningHash::Sha256, &digest::SHA256), (SigningHash::Sha3, &digest::SHA3_256)]
        {
            let pair = SigningKey::from_slice(digest::digest(algorithm, b"a key of this test").as_ref()).unwrap();
            let spki = pair.verifying_key().to_public_key_der().unwrap();
            let key = PublicKey::from_spki(spki.as_bytes()).unwrap();
            for number in 0..200_u32 {
                let message = number.to_be_bytes();
                let signature: Signature = pair.sign_prehash(digest::digest(algorithm, &message).as_ref()).unwrap();
                let signature = signature.normalize_s().to_der();
                for (message, verdict) in [(&message[..], Ok(())), (b"another", Err(SignatureError::Wrong))] {
                    let begun = key.begin_verifying(signing_hash, message, signature.as_bytes());
                    assert!(number < 100 || matches!(begun, Verification::Pending(..)), "by tables");
                    assert_eq!(begun.verdict(), verdict, "{number}");
                    assert_eq!(key.verify_over(signing_hash, message, signature.as_bytes()), verdict, "{number}");
                }
            }
        }
        assert_eq!(crate::table_disagreements(), 0);
    }
}
