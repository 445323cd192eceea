//! A public key taken from a certificate, parsed once and ready to verify.
//!
//! Two uses, with different rules. *Fabric signatures* (blocks, envelopes): ECDSA over SHA-256, or SHA3-256 if the MSP
//! says so, whatever the curve, low-S only, or Ed25519 over the message itself; contract §3.3, §7.4 step 7. *Certificate signatures*: the hash
//! that the certificate names, high-S allowed; contract §7.4 step 3. SHA-1 and MD5 are refused in certificates, as
//! Go does.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::signature::{self, ParsedPublicKey, UnparsedPublicKey, VerificationAlgorithm};
use bytes::Bytes;
use fabric_proto::der::{self, Elements};
use fabric_proto::ecdsa::{Curve, EcdsaSignature};
use thiserror::Error;

use crate::keys::cross_check::TABLES;
use crate::keys::p224_key::P224Key;
use crate::keys::prepared_key::{self, Claim};
use crate::keys::rsa_key::RsaKey;
use crate::keys::table_cache::FrequentKey;
use crate::x509::distinguished_name::dotted;

/// A public key and the bytes it was read from. Cloning is cheap.
#[derive(Clone)]
pub struct PublicKey(Arc<Parts>);

struct Parts {
    algorithm: KeyAlgorithm,
    spki_der: Bytes,
    /// The key as the library wants it: an uncompressed point, a PKCS#1 RSA key, or 32 octets.
    key_octets: Bytes,
    /// Parsed for Fabric signatures; absent for kinds of keys that make none.
    fabric_key: Option<ParsedPublicKey>,
    /// The same for P-224.
    p224: Option<P224Key>,
    /// Counts signatures and finds the key's table; P-256 only.
    p256: Option<FrequentKey>,
}

/// Kinds of public keys that certificates of a channel carry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyAlgorithm {
    /// ECDSA over one of the NIST curves.
    Ecdsa(Curve),
    /// Ed25519, for identities only on channels with capability V3_0.
    Ed25519,
    /// RSA, for certificate authorities only.
    Rsa,
}

/// How a certificate or a revocation list is signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SignatureAlgorithm {
    Ecdsa(Hash),
    Ed25519,
    RsaPkcs1(Hash),
    RsaPss(Hash),
    /// Known to be refused or not known at all.
    Unsupported,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hash {
    /// Counts in revocation lists only.
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

/// The hash over which the members of an MSP make ECDSA signatures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SigningHash {
    /// Family SHA2, the default: SHA-256.
    Sha256,
    /// Family SHA3: SHA3-256.
    Sha3,
    /// A family that Fabric does not know, under which no ECDSA signature is good.
    Unknown,
}

/// Why a public key cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum KeyError {
    /// An algorithm or curve outside of [`KeyAlgorithm`].
    #[error("public key algorithm {0} is not supported")]
    Unsupported(String),
    /// The key does not parse under its own algorithm.
    #[error("public key is malformed")]
    Malformed,
}

/// Why a Fabric signature does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum SignatureError {
    /// Not two positive integers in DER.
    #[error("signature is not a DER encoded ECDSA signature")]
    Malformed,
    /// `s` is above half the order of the curve.
    #[error("signature has a high S value")]
    HighS,
    /// The mathematics does not hold.
    #[error("signature does not verify")]
    Wrong,
    /// The signer's key or hash is of a kind this implementation does not verify.
    #[error("signatures of this kind of key or hash are not supported")]
    Unsupported,
}

impl SignatureAlgorithm {
    pub(crate) fn is_over_sha1(self) -> bool {
        matches!(self, Self::Ecdsa(Hash::Sha1) | Self::RsaPkcs1(Hash::Sha1))
    }
}

impl Hash {
    fn algorithm(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha1 => &digest::SHA1_FOR_LEGACY_USE_ONLY,
            Self::Sha256 => &digest::SHA256,
            Self::Sha384 => &digest::SHA384,
            Self::Sha512 => &digest::SHA512,
        }
    }
}

impl PublicKey {
    /// Parses the key of a certificate: a whole `SubjectPublicKeyInfo`.
    pub(crate) fn from_spki(spki: &[u8]) -> Result<Self, KeyError> {
        let mut parts = Elements::new(spki).inside(der::SEQUENCE).ok_or(KeyError::Malformed)?;
        let mut identifier = parts.inside(der::SEQUENCE).ok_or(KeyError::Malformed)?;
        let oid = identifier.oid().ok_or(KeyError::Malformed)?;
        let parameters = optional_element(identifier).ok_or(KeyError::Malformed)?;
        let key_octets = parts.bits().ok_or(KeyError::Malformed)?.right_aligned().into_owned();
        let algorithm = key_algorithm_of(oid, parameters)?;
        let key_octets = match algorithm {
            // Compressed points are legal for the library and refused by Go.
            KeyAlgorithm::Ecdsa(_) => (key_octets.first() == Some(&UNCOMPRESSED_POINT)).then_some(key_octets),
            KeyAlgorithm::Ed25519 => (key_octets.len() == 32).then_some(key_octets),
            KeyAlgorithm::Rsa => RsaKey::read(&key_octets).map(RsaKey::encode),
        };
        let key_octets = Bytes::from(key_octets.ok_or(KeyError::Malformed)?);
        let fabric_key = match fabric_verification_of(algorithm) {
            Some(verification) => {
                Some(ParsedPublicKey::new(verification, &key_octets).map_err(|_| KeyError::Malformed)?)
            }
            None => None,
        };
        let p224 = match algorithm {
            KeyAlgorithm::Ecdsa(Curve::P224) => Some(P224Key::read(&key_octets).ok_or(KeyError::Malformed)?),
            _ => None,
        };
        let p256 = match algorithm {
            KeyAlgorithm::Ecdsa(Curve::P256) => key_octets[..].try_into().ok().map(FrequentKey::new),
            _ => None,
        };
        let spki_der = Bytes::copy_from_slice(spki);
        Ok(Self(Arc::new(Parts { algorithm, spki_der, key_octets, fabric_key, p224, p256 })))
    }

    /// The kind of key.
    #[must_use]
    pub fn algorithm(&self) -> KeyAlgorithm {
        self.0.algorithm
    }

    /// `SubjectPublicKeyInfo` in DER, byte for byte as the certificate holds it. This is what consenters are pinned by.
    #[must_use]
    pub fn spki_der(&self) -> &Bytes {
        &self.0.spki_der
    }

    /// Verifies a Fabric signature: ECDSA with SHA-256 and low-S in DER, or Ed25519 over the message.
    ///
    /// # Errors
    /// [`SignatureError`]; anyone can send a wrong signature, so this is never our fault.
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> Result<(), SignatureError> {
        self.verify_over(SigningHash::Sha256, message, signature)
    }

    /// As [`Self::verify`], with the hash of the signer's MSP. Ed25519 signs the message itself, so no hash concerns it. The library
    /// alone decides: replicas have to come to the same verdict, and tables depend on what a process has verified before.
    pub(crate) fn verify_over(
        &self,
        hash: SigningHash,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), SignatureError> {
        self.verification(hash, message, signature, None)?.verdict()
    }

    /// Verifies a signature by tables if the key has one, or leaves the costly part of it for later if that costs less together
    /// with others.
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
            // The library knows these curves with SHA-2 alone. ECDSA does not ask which function made a digest, so one of
            // the same length stands in for it.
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
        let claim = frequent.and_then(FrequentKey::prepared).and_then(|table| Claim::new(table, &digest, &parsed));
        let question = Question { key: self.clone(), digest, signature: parsed.encode() };
        Ok(match claim {
            Some(claim) => Verification::Claimed(claim, Box::new(question)),
            None => Verification::Done(good_or_wrong(question.ask(key))),
        })
    }

    /// True if Go would check this signature over a certificate or a revocation list, and the library will not.
    pub(crate) fn cannot_judge(&self, algorithm: SignatureAlgorithm, signature: &[u8]) -> bool {
        let bits_min = match (self.0.algorithm, algorithm) {
            (KeyAlgorithm::Ed25519, SignatureAlgorithm::Ed25519) => return is_misspelled_point(&self.0.key_octets),
            (KeyAlgorithm::Rsa, SignatureAlgorithm::RsaPss(_) | SignatureAlgorithm::RsaPkcs1(Hash::Sha384)) => 2048,
            (KeyAlgorithm::Rsa, SignatureAlgorithm::RsaPkcs1(_)) => 1024,
            _ => return false,
        };
        RsaKey::read(&self.0.key_octets)
            .is_some_and(|key| key.could_make(signature) && !(bits_min..=8192).contains(&key.bits()))
    }

    /// Verifies the signature over a certificate or a revocation list.
    pub(crate) fn has_signed(&self, algorithm: SignatureAlgorithm, to_be_signed: &[u8], signature: &[u8]) -> bool {
        if let (Some(key), SignatureAlgorithm::Ecdsa(hash)) = (&self.0.p224, algorithm) {
            let digest = digest::digest(hash.algorithm(), to_be_signed);
            // Unlike in Fabric's own signatures, nothing may follow the two integers.
            let parsed = EcdsaSignature::parse_strict(signature);
            return parsed.is_some_and(|parsed| key.verifies(digest.as_ref(), &parsed));
        }
        let kind = self.0.algorithm;
        if let (KeyAlgorithm::Ecdsa(_), SignatureAlgorithm::Ecdsa(Hash::Sha1), Some(key)) =
            (kind, algorithm, &self.0.fabric_key)
        {
            // The library has SHA-1 for some curves only. To ECDSA a digest is a number, which zeros in front do not change.
            let padded = [&[0; 12], digest::digest(Hash::Sha1.algorithm(), to_be_signed).as_ref()].concat();
            let digest = Digest::import_less_safe(&padded, &digest::SHA256);
            return digest.is_ok_and(|digest| key.verify_digest_sig(&digest, signature).is_ok());
        }
        if kind == KeyAlgorithm::Rsa && !RsaKey::read(&self.0.key_octets).is_some_and(|key| key.could_make(signature)) {
            return false;
        }
        let Some(verification) = certificate_verification_of(kind, algorithm) else {
            return false;
        };
        // The usual hash is the one for which the key is parsed already.
        let is_parsed = matches!(algorithm, SignatureAlgorithm::Ecdsa(Hash::Sha256) | SignatureAlgorithm::Ed25519);
        let outcome = match &self.0.fabric_key {
            Some(key) if is_parsed => key.verify_sig(to_be_signed, signature),
            _ => UnparsedPublicKey::new(verification, &self.0.key_octets).verify(to_be_signed, signature),
        };
        outcome.is_ok()
    }
}

/// A signature that is being verified.
#[derive(Debug)]
pub(crate) enum Verification {
    Done(Result<(), SignatureError>),
    /// The mathematics is left.
    Claimed(Claim, Box<Question>),
}

/// What the library is asked about a signature.
#[derive(Debug)]
pub(crate) struct Question {
    key: PublicKey,
    digest: Digest,
    signature: Vec<u8>,
}

impl Question {
    fn ask(&self, key: &ParsedPublicKey) -> bool {
        key.verify_digest_sig(&self.digest, &self.signature).is_ok()
    }
}

impl Verification {
    /// Does what is left for these.
    pub(crate) fn finish_all<'a>(verifications: impl Iterator<Item = &'a mut Self>) {
        let claims = verifications.filter_map(|verification| match verification {
            Self::Done(_) => None,
            Self::Claimed(claim, _) => Some(claim),
        });
        prepared_key::verify_all(&mut claims.collect::<Vec<_>>());
    }

    /// The verdict; what is left is done for it.
    pub(crate) fn verdict(self) -> Result<(), SignatureError> {
        match self {
            Self::Done(verdict) => verdict,
            Self::Claimed(claim, question) => {
                let by_library = || question.key.0.fabric_key.as_ref().is_some_and(|key| question.ask(key));
                good_or_wrong(TABLES.confirm(claim.verify(), by_library))
            }
        }
    }
}

fn good_or_wrong(is_good: bool) -> Result<(), SignatureError> {
    is_good.then_some(()).ok_or(SignatureError::Wrong)
}

impl PartialEq for PublicKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.spki_der == other.0.spki_der
    }
}

impl Eq for PublicKey {}

impl fmt::Debug for PublicKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "PublicKey({:?})", self.0.algorithm)
    }
}

/// Reads what is in the algorithm identifier of a certificate's signature. None if it is malformed.
pub(crate) fn signature_algorithm_of(identifier: &[u8]) -> Option<SignatureAlgorithm> {
    let mut identifier = Elements::new(identifier);
    Some(signature_algorithm(identifier.oid()?, optional_element(identifier)?))
}

/// The same in a revocation list.
pub(crate) fn signature_algorithm_in_list(identifier: &[u8]) -> Option<SignatureAlgorithm> {
    older_identifier(Elements::new(identifier)).map(|(oid, parameters)| signature_algorithm(oid, parameters))
}

/// An algorithm and its parameters, as Go's older parser reads them.
fn older_identifier(mut identifier: Elements<'_>) -> Option<(&[u8], Option<&[u8]>)> {
    let oid = identifier.oid()?;
    Some((oid, if identifier.is_empty() { None } else { Some(identifier.older_any()?) }))
}

fn signature_algorithm(oid: &[u8], parameters: Option<&[u8]>) -> SignatureAlgorithm {
    match oid {
        ECDSA_SHA1 => SignatureAlgorithm::Ecdsa(Hash::Sha1),
        ECDSA_SHA256 => SignatureAlgorithm::Ecdsa(Hash::Sha256),
        ECDSA_SHA384 => SignatureAlgorithm::Ecdsa(Hash::Sha384),
        ECDSA_SHA512 => SignatureAlgorithm::Ecdsa(Hash::Sha512),
        ED25519 if parameters.is_none() => SignatureAlgorithm::Ed25519,
        RSA_SHA1 | RSA_SHA1_OF_ISO => SignatureAlgorithm::RsaPkcs1(Hash::Sha1),
        RSA_SHA256 => SignatureAlgorithm::RsaPkcs1(Hash::Sha256),
        RSA_SHA384 => SignatureAlgorithm::RsaPkcs1(Hash::Sha384),
        RSA_SHA512 => SignatureAlgorithm::RsaPkcs1(Hash::Sha512),
        RSA_PSS => match parameters.and_then(pss_hash_of) {
            Some(hash) => SignatureAlgorithm::RsaPss(hash),
            None => SignatureAlgorithm::Unsupported,
        },
        _ => SignatureAlgorithm::Unsupported,
    }
}

/// The next element, if there is one. None if it is malformed.
#[allow(clippy::option_option, reason = "absent and malformed are different things")]
fn optional_element(mut elements: Elements<'_>) -> Option<Option<&[u8]>> {
    if elements.is_empty() { Some(None) } else { elements.any().map(|element| Some(element.raw)) }
}

/// One hash for message and mask, and a salt as long as it.
fn pss_hash_of(parameters: &[u8]) -> Option<Hash> {
    let mut parameters = Elements::new(parameters).inside(der::SEQUENCE)?;
    let hash = hash_of(parameters.older_explicit(0xa0, der::SEQUENCE)??)?;
    let mut mask = parameters.older_explicit(0xa1, der::SEQUENCE)??;
    let is_usual = mask.oid()? == MGF1 && hash_of(mask.inside(der::SEQUENCE)?)? == hash;
    let salt = parameters.older_explicit(0xa2, der::INTEGER)??.rest();
    let trailer = parameters.older_explicit(0xa3, der::INTEGER)?;
    let is_salt = salt == [hash.algorithm().output_len() as u8];
    (is_usual && is_salt && trailer.is_none_or(|trailer| trailer.rest() == [1])).then_some(hash)
}

/// A hash without parameters, or with NULL for them.
fn hash_of(mut identifier: Elements<'_>) -> Option<Hash> {
    let oid = identifier.oid()?;
    match oid {
        _ if !matches!(optional_element(identifier)?, None | Some([5, 0])) => None,
        SHA256 => Some(Hash::Sha256),
        SHA384 => Some(Hash::Sha384),
        SHA512 => Some(Hash::Sha512),
        _ => None,
    }
}

fn key_algorithm_of(oid: &[u8], parameters: Option<&[u8]>) -> Result<KeyAlgorithm, KeyError> {
    match (oid, parameters) {
        (EC_PUBLIC_KEY, Some(curve)) => curve_of(curve).map(KeyAlgorithm::Ecdsa),
        (ED25519, None) => Ok(KeyAlgorithm::Ed25519),
        (RSA, Some([5, 0])) => Ok(KeyAlgorithm::Rsa),
        (EC_PUBLIC_KEY | ED25519 | RSA, _) => Err(KeyError::Malformed),
        _ => Err(KeyError::Unsupported(dotted(oid))),
    }
}

fn curve_of(parameters: &[u8]) -> Result<Curve, KeyError> {
    match Elements::new(parameters).oid().ok_or(KeyError::Malformed)? {
        P256 => Ok(Curve::P256),
        P384 => Ok(Curve::P384),
        P521 => Ok(Curve::P521),
        P224 => Ok(Curve::P224),
        other => Err(KeyError::Unsupported(format!("curve {}", dotted(other)))),
    }
}

/// An Ed25519 point whose `y` is not below 2^255 - 19, or whose `x` is zero and has a sign. Go takes these, the library does not.
fn is_misspelled_point(octets: &[u8]) -> bool {
    match octets {
        [0xed..=0xff, between @ .., 0x7f | 0xff] | [0xec, between @ .., 0xff] => between == [0xff; 30],
        [1, between @ .., 0x80] => between == [0; 30],
        _ => false,
    }
}

/// What verifies Fabric signatures under a kind of key.
fn fabric_verification_of(algorithm: KeyAlgorithm) -> Option<&'static dyn VerificationAlgorithm> {
    match algorithm {
        KeyAlgorithm::Ecdsa(Curve::P256) => Some(&signature::ECDSA_P256_SHA256_ASN1),
        KeyAlgorithm::Ecdsa(Curve::P384) => Some(&signature::ECDSA_P384_SHA256_ASN1),
        KeyAlgorithm::Ecdsa(Curve::P521) => Some(&signature::ECDSA_P521_SHA256_ASN1),
        KeyAlgorithm::Ed25519 => Some(&signature::ED25519),
        KeyAlgorithm::Ecdsa(Curve::P224) | KeyAlgorithm::Rsa => None,
    }
}

/// What verifies a certificate's signature; `None` if key and signature do not belong together or are not supported.
fn certificate_verification_of(
    key: KeyAlgorithm,
    algorithm: SignatureAlgorithm,
) -> Option<&'static dyn VerificationAlgorithm> {
    use SignatureAlgorithm as Signed;
    Some(match (key, algorithm) {
        (KeyAlgorithm::Ecdsa(Curve::P256), Signed::Ecdsa(Hash::Sha256)) => &signature::ECDSA_P256_SHA256_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P256), Signed::Ecdsa(Hash::Sha384)) => &signature::ECDSA_P256_SHA384_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P256), Signed::Ecdsa(Hash::Sha512)) => &signature::ECDSA_P256_SHA512_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P384), Signed::Ecdsa(Hash::Sha256)) => &signature::ECDSA_P384_SHA256_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P384), Signed::Ecdsa(Hash::Sha384)) => &signature::ECDSA_P384_SHA384_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P384), Signed::Ecdsa(Hash::Sha512)) => &signature::ECDSA_P384_SHA512_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P521), Signed::Ecdsa(Hash::Sha256)) => &signature::ECDSA_P521_SHA256_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P521), Signed::Ecdsa(Hash::Sha384)) => &signature::ECDSA_P521_SHA384_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P521), Signed::Ecdsa(Hash::Sha512)) => &signature::ECDSA_P521_SHA512_ASN1,
        (KeyAlgorithm::Ed25519, Signed::Ed25519) => &signature::ED25519,
        (KeyAlgorithm::Rsa, Signed::RsaPkcs1(Hash::Sha1)) => &signature::RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY,
        (KeyAlgorithm::Rsa, Signed::RsaPkcs1(Hash::Sha256)) => {
            &signature::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY
        }
        (KeyAlgorithm::Rsa, Signed::RsaPkcs1(Hash::Sha384)) => &signature::RSA_PKCS1_2048_8192_SHA384,
        (KeyAlgorithm::Rsa, Signed::RsaPkcs1(Hash::Sha512)) => {
            &signature::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY
        }
        (KeyAlgorithm::Rsa, Signed::RsaPss(Hash::Sha256)) => &signature::RSA_PSS_2048_8192_SHA256,
        (KeyAlgorithm::Rsa, Signed::RsaPss(Hash::Sha384)) => &signature::RSA_PSS_2048_8192_SHA384,
        (KeyAlgorithm::Rsa, Signed::RsaPss(Hash::Sha512)) => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

const UNCOMPRESSED_POINT: u8 = 0x04;

const EC_PUBLIC_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1];
/// Of keys and signatures alike.
const ED25519: &[u8] = &[0x2b, 0x65, 0x70];
const P224: &[u8] = &[0x2b, 0x81, 4, 0, 33];
const P256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
const P384: &[u8] = &[0x2b, 0x81, 4, 0, 34];
const P521: &[u8] = &[0x2b, 0x81, 4, 0, 35];
const ECDSA_SHA1: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 1];
const ECDSA_SHA256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];
const ECDSA_SHA384: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 3];
const ECDSA_SHA512: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 4];
const MGF1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 8];
const RSA_PSS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 10];
const RSA_SHA1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 5];
const RSA_SHA1_OF_ISO: &[u8] = &[0x2b, 14, 3, 2, 29];
const RSA_SHA256: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 11];
const RSA_SHA384: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 12];
const RSA_SHA512: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 13];
const SHA256: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 1];
const SHA384: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 2];
const SHA512: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 3];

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
                    assert!(number < 100 || matches!(begun, Verification::Claimed(..)), "by tables");
                    assert_eq!(begun.verdict(), verdict, "{number}");
                    assert_eq!(key.verify_over(signing_hash, message, signature.as_bytes()), verdict, "{number}");
                }
            }
        }
        assert_eq!(crate::table_disagreements(), 0);
    }
}
