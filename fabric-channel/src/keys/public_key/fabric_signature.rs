//! Verification of the signatures that Fabric's identities make.
//!
//! ECDSA signs the SHA-256 digest on every curve, or the SHA3-256 digest if the MSP says so, and must have a low S.
//! Ed25519 signs the message itself. See fabric-channel/CONTRACT.md#signing and
//! fabric-channel/CONTRACT.md#identity-validation, step 7.

use std::mem;

use aws_lc_rs::digest::{self, Digest};
use fabric_proto::ecdsa::EcdsaSignature;
use thiserror::Error;

use super::PublicKey;
use crate::keys::algorithm::KeyAlgorithm;
use crate::keys::cross_check::TABLES;
use crate::keys::hashed;
use crate::keys::prepared_key::{self, PendingSignature};
use crate::keys::valid_signatures::{Fingerprint, VALID, VerifiedBy};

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

    /// Verifies a Fabric signature. `hash` is the one that the signer's MSP names, which Ed25519 ignores. Only a
    /// verdict of AWS-LC counts, not one of the precomputed tables: replicas must all reach the same verdict, and which
    /// tables a process has depends on what it has verified before.
    pub(crate) fn verify_over(
        &self,
        hash: SigningHash,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), SignatureError> {
        let check = SignatureCheck::new(self, hash, message, signature)?;
        good_or_wrong(VALID.contains(&check.fingerprint, VerifiedBy::Library) || check.verify_by_library())
    }

    /// Verifies a Fabric signature with AWS-LC, unless this process has made the signature itself.
    pub(crate) fn verify_unless_own(
        &self,
        hash: SigningHash,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), SignatureError> {
        let check = SignatureCheck::new(self, hash, message, signature)?;
        good_or_wrong(VALID.contains(&check.fingerprint, VerifiedBy::Signer) || check.verify_by_library())
    }

    /// Starts verifying a Fabric signature. If the key has a precomputed table, the curve arithmetic is deferred so
    /// that it can be batched.
    pub(crate) fn begin_verifying(&self, hash: SigningHash, message: &[u8], signature: &[u8]) -> Verification {
        match SignatureCheck::new(self, hash, message, signature) {
            Err(error) => Verification::Done(Err(error)),
            Ok(check) if is_cached_as_valid(&check.fingerprint) => Verification::Done(Ok(())),
            Ok(check) => match check.defer() {
                Some(deferred) => Verification::Pending(Box::new(deferred)),
                None => Verification::Done(good_or_wrong(check.verify_by_library())),
            },
        }
    }

    /// Records that this process has just made a signature with the private half of this key, so that
    /// [`crate::BlockVerifier`] need not verify it. Never call it for a signature that was made elsewhere, not even by
    /// an HSM. [`Self::verify`] is not affected.
    pub fn note_own_signature(&self, message: &[u8], signature: &[u8]) {
        if let Ok(check) = SignatureCheck::new(self, SigningHash::Sha256, message, signature) {
            VALID.insert(&check.fingerprint, VerifiedBy::Signer);
        }
    }

    /// AWS-LC's verdict on an ECDSA signature.
    fn has_signed_digest(&self, digest: &Digest, signature: &EcdsaSignature<'_>) -> bool {
        match (&self.0.p224, &self.0.fabric_key) {
            (Some(key), _) => key.verifies(digest.as_ref(), signature),
            (None, key) => key.as_ref().is_some_and(|key| key.verify_digest_sig(digest, &signature.encode()).is_ok()),
        }
    }
}

/// A well-formed signature with its key and message. Only the curve arithmetic can still refuse it.
struct SignatureCheck<'a> {
    key: &'a PublicKey,
    message: &'a [u8],
    digest: Digest,
    signature: &'a [u8],
    /// The parsed signature. None for Ed25519.
    ecdsa: Option<EcdsaSignature<'a>>,
    fingerprint: Fingerprint,
}

impl<'a> SignatureCheck<'a> {
    fn new(
        key: &'a PublicKey,
        hash: SigningHash,
        message: &'a [u8],
        signature: &'a [u8],
    ) -> Result<Self, SignatureError> {
        let (ecdsa, digest) = match key.0.algorithm {
            KeyAlgorithm::Rsa | KeyAlgorithm::Unknown => return Err(SignatureError::Unsupported),
            // Ed25519 signs the message itself, so this digest serves only for the key in the cache of valid
            // signatures.
            KeyAlgorithm::Ed25519 => (None, digest::digest(&digest::SHA256, message)),
            KeyAlgorithm::Ecdsa(curve) => {
                let parsed = EcdsaSignature::parse_lenient(signature).ok_or(SignatureError::Malformed)?;
                if !parsed.is_low_s(curve) {
                    return Err(SignatureError::HighS);
                }
                (Some(parsed), hash.digest(message).ok_or(SignatureError::Unsupported)?)
            }
        };
        hashed::count(message);
        let fingerprint = Fingerprint::new(&key.0.spki_digest, &digest, signature);
        Ok(Self { key, message, digest, signature, ecdsa, fingerprint })
    }

    /// Verifies the signature with AWS-LC, and adds it to the cache of valid signatures if it is valid.
    fn verify_by_library(&self) -> bool {
        let is_good = match (&self.ecdsa, &self.key.0.fabric_key) {
            (Some(signature), _) => self.key.has_signed_digest(&self.digest, signature),
            (None, key) => {
                hashed::count(self.message);
                key.as_ref().is_some_and(|key| key.verify_sig(self.message, self.signature).is_ok())
            }
        };
        if is_good {
            VALID.insert(&self.fingerprint, VerifiedBy::Library);
        }
        is_good
    }

    /// Prepares the signature for batch verification with the key's precomputed table. `None` if the key has no table.
    fn defer(&self) -> Option<Deferred> {
        let signature = self.ecdsa.as_ref()?;
        let pending = PendingSignature::new(self.key.0.p256.as_ref()?.prepared()?, &self.digest, signature)?;
        let Self { digest, fingerprint, .. } = *self;
        Some(Deferred { pending, fingerprint, key: self.key.clone(), digest, signature: signature.padded()? })
    }
}

impl SigningHash {
    fn digest(self, message: &[u8]) -> Option<Digest> {
        match self {
            Self::Sha256 => Some(digest::digest(&digest::SHA256, message)),
            // AWS-LC supports these curves with SHA-2 only. ECDSA does not depend on which function made a digest, so
            // this one is imported as SHA-256, which has the same length.
            Self::Sha3 => {
                Digest::import_less_safe(digest::digest(&digest::SHA3_256, message).as_ref(), &digest::SHA256).ok()
            }
            Self::Unknown => None,
        }
    }
}

/// A signature that is being verified.
#[derive(Debug)]
pub(crate) enum Verification {
    Done(Result<(), SignatureError>),
    /// The curve arithmetic is still to be done.
    Pending(Box<Deferred>),
}

/// A signature that waits for verification with precomputed tables, with the inputs that AWS-LC needs to cross-check
/// the result.
#[derive(Debug)]
pub(crate) struct Deferred {
    pending: PendingSignature,
    fingerprint: Fingerprint,
    key: PublicKey,
    digest: Digest,
    signature: ([u8; 32], [u8; 32]),
}

impl Deferred {
    /// The final verdict on the signature. `by_tables` is the result from the precomputed tables, which may be
    /// cross-checked; without one, AWS-LC decides. A valid signature is cached.
    fn conclude(&self, by_tables: Option<bool>) -> bool {
        let by_library = || {
            let (r, s) = &self.signature;
            EcdsaSignature::new(r, s).is_some_and(|signature| self.key.has_signed_digest(&self.digest, &signature))
        };
        let is_good = by_tables.map_or_else(by_library, |is_good| TABLES.confirm(is_good, by_library));
        if is_good {
            VALID.insert(&self.fingerprint, VerifiedBy::Tables);
        }
        is_good
    }
}

impl Verification {
    /// Verifies all pending signatures as one batch. Copies of one signature are verified only once.
    pub(crate) fn finish_all<'a>(verifications: impl Iterator<Item = &'a mut Self>) {
        let mut distinct: Vec<Box<Deferred>> = Vec::new();
        let mut waiting: Vec<(&mut Self, usize)> = Vec::new();
        for verification in verifications {
            match mem::replace(verification, Self::Done(Err(SignatureError::Wrong))) {
                done @ Self::Done(_) => *verification = done,
                // Look in the cache again: another thread may have verified the same signature since this one was
                // deferred.
                Self::Pending(deferred) if is_cached_as_valid(&deferred.fingerprint) => {
                    *verification = Self::Done(Ok(()))
                }
                Self::Pending(deferred) => {
                    let equal = distinct.iter().position(|other| other.fingerprint == deferred.fingerprint);
                    waiting.push((verification, equal.unwrap_or(distinct.len())));
                    distinct.extend(equal.is_none().then_some(deferred));
                }
            }
        }
        let by_tables = prepared_key::verify_all(&distinct.iter().map(|one| &one.pending).collect::<Vec<_>>());
        let verdicts: Vec<bool> = distinct.iter().zip(by_tables).map(|(one, is_good)| one.conclude(is_good)).collect();
        for (verification, at) in waiting {
            *verification = Self::Done(good_or_wrong(verdicts[at]));
        }
    }

    /// The verdict; verifies the signature first if it is still pending.
    pub(crate) fn verdict(self) -> Result<(), SignatureError> {
        match self {
            Self::Done(verdict) => verdict,
            Self::Pending(one) => {
                good_or_wrong(is_cached_as_valid(&one.fingerprint) || one.conclude(one.pending.verify()))
            }
        }
    }
}

/// True if the cache holds the signature as valid. While the precomputed tables are in use, their verdicts count too,
/// so use this only for decisions that replicas need not agree on.
fn is_cached_as_valid(fingerprint: &Fingerprint) -> bool {
    VALID.contains(fingerprint, if TABLES.allows_tables() { VerifiedBy::Tables } else { VerifiedBy::Library })
}

fn good_or_wrong(is_good: bool) -> Result<(), SignatureError> {
    is_good.then_some(()).ok_or(SignatureError::Wrong)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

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

    /// A key that has its wide table, and a function that signs with it.
    fn frequent_key(name: &str) -> (PublicKey, impl Fn(&[u8]) -> Vec<u8>) {
        let pair = SigningKey::from_slice(digest::digest(&digest::SHA256, name.as_bytes()).as_ref()).unwrap();
        let key = PublicKey::from_spki(pair.verifying_key().to_public_key_der().unwrap().as_bytes()).unwrap();
        assert!((0..1024).filter_map(|_| key.0.p256.as_ref().unwrap().prepared()).count() > 0, "the tables are in use");
        (key, move |message: &[u8]| {
            let signature: Signature = pair.sign_prehash(digest::digest(&digest::SHA256, message).as_ref()).unwrap();
            signature.normalize_s().to_der().as_bytes().to_vec()
        })
    }

    #[test]
    fn a_copy_is_not_verified_again_and_vouches_for_nothing_else() {
        let ((key, sign), (other_key, other_sign)) = (frequent_key("copies"), frequent_key("not copies"));
        let (signature, hash) = (sign(b"message"), SigningHash::Sha256);
        let (first, overtaken) = [(); 2].map(|()| key.begin_verifying(hash, b"message", &signature)).into();
        assert_matches!((&first, &overtaken), (Verification::Pending(_), Verification::Pending(_)));
        assert_eq!((first.verdict(), overtaken.verdict()), (Ok(()), Ok(())));
        assert_matches!(key.begin_verifying(hash, b"message", &signature), Verification::Done(Ok(())));
        let fingerprint = SignatureCheck::new(&key, hash, b"message", &signature).unwrap().fingerprint;
        assert!(!VALID.contains(&fingerprint, VerifiedBy::Library), "replicas do not rely on the tables");
        assert_eq!(key.verify(b"message", &signature), Ok(()));
        assert!(VALID.contains(&fingerprint, VerifiedBy::Library));
        for (key, hash, message, signature) in [
            (&other_key, hash, b"message", &signature),
            (&key, SigningHash::Sha3, b"message", &signature),
            (&key, hash, b"massage", &signature),
            (&key, hash, b"message", &other_sign(b"message")),
        ] {
            for _ in 0..2 {
                assert_eq!(key.begin_verifying(hash, message, signature).verdict(), Err(SignatureError::Wrong));
                assert_eq!(key.verify_over(hash, message, signature), Err(SignatureError::Wrong));
            }
        }
    }

    /// With `r = s =` the digest both factors are 1, which leaves most lanes of the vector arithmetic empty. Anybody
    /// can make such a signature.
    #[test]
    fn a_signature_on_which_the_tables_have_no_verdict_goes_to_the_library() {
        let ((key, sign), hash) = (frequent_key("no verdict"), SigningHash::Sha256);
        let digest: [u8; 32] = digest::digest(&digest::SHA256, b"block").as_ref().try_into().unwrap();
        let forged = Signature::from_scalars(digest, digest).unwrap().to_der();
        let begin_forged = || key.begin_verifying(hash, b"block", forged.as_bytes());
        let Verification::Pending(deferred) = begin_forged() else { panic!("it is low-S, and the key has a table") };
        assert!(!deferred.conclude(None));
        assert_eq!(begin_forged().verdict(), Err(SignatureError::Wrong));
        let mut batch = [key.begin_verifying(hash, b"a", &sign(b"a")), begin_forged()];
        Verification::finish_all(batch.iter_mut());
        assert_eq!(batch.map(Verification::verdict), [Ok(()), Err(SignatureError::Wrong)]);
        let Verification::Pending(valid) = key.begin_verifying(hash, b"b", &sign(b"b")) else { panic!("it is new") };
        assert!(valid.conclude(None));
    }

    #[test]
    fn an_own_signature_is_believed_under_its_key_and_only_locally() {
        let ((key, _), (other_key, sign)) = (frequent_key("own"), frequent_key("not own"));
        // A wrong signature shows that nothing is verified.
        let (signature, hash, wrong) = (sign(b"another"), SigningHash::Sha256, Err(SignatureError::Wrong));
        key.note_own_signature(b"block", &signature);
        assert_eq!(key.verify_unless_own(hash, b"block", &signature), Ok(()));
        assert_eq!(key.begin_verifying(hash, b"block", &signature).verdict(), Ok(()));
        assert_eq!(key.verify(b"block", &signature), wrong);
        assert_eq!(key.begin_verifying(SigningHash::Sha3, b"block", &signature).verdict(), wrong);
        assert_eq!(other_key.begin_verifying(hash, b"block", &signature).verdict(), wrong);
    }

    #[test]
    fn what_the_tables_have_wrongly_accepted_counts_for_no_block() {
        let (key, sign) = frequent_key("wrongly accepted");
        let (signature, hash) = (sign(b"another"), SigningHash::Sha256);
        VALID.insert(&SignatureCheck::new(&key, hash, b"block", &signature).unwrap().fingerprint, VerifiedBy::Tables);
        assert_eq!(key.begin_verifying(hash, b"block", &signature).verdict(), Ok(()));
        assert_eq!(key.verify_unless_own(hash, b"block", &signature), Err(SignatureError::Wrong));
    }

    #[test]
    fn equal_signatures_in_a_batch_share_their_own_verdict() {
        let (key, sign) = frequent_key("batch");
        let signed = [b"a", b"x", b"a", b"b", b"x", b"b", b"y", b"c"];
        let sent = [b"a", b"a", b"a", b"b", b"a", b"b", b"c", b"c"];
        let begin = |at: usize| key.begin_verifying(SigningHash::Sha256, sent[at], &sign(signed[at]));
        let mut batch: Vec<Verification> = (0..sent.len()).map(begin).collect();
        batch.insert(0, Verification::Done(Err(SignatureError::HighS)));
        Verification::finish_all(batch.iter_mut());
        let mut verdicts = batch.into_iter().map(Verification::verdict);
        assert_eq!(verdicts.next(), Some(Err(SignatureError::HighS)));
        assert!(verdicts.eq((0..sent.len()).map(|at| good_or_wrong(signed[at] == sent[at]))));
    }
}
