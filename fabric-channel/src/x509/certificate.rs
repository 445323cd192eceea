//! An X.509 certificate, parsed once.
//!
//! Parses PEM and DER and keeps the fields that MSP rules need (fabric-channel/CONTRACT.md#identity-validation, steps 1
//! to 3). Parsing includes the check that the public key is usable. It establishes no trust: `msp/chain.rs` builds the
//! chains.
//!
//! What counts as malformed follows Go's parser where peers would notice: trailing bytes, a negative serial number,
//! differing inner and outer signature algorithms, a repeated extension, a known extension that does not parse.

mod issuer;
mod sanitise;

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::digest::Digest;
use bytes::Bytes;
use fabric_proto::der::{self, Elements, number};

use crate::keys::algorithm::{SignatureAlgorithm, signature_algorithm_of};
use crate::keys::hashed;
use crate::keys::public_key::PublicKey;
use crate::x509::distinguished_name::DirectoryName;
use crate::x509::error::{CertificateError, malformed};
use crate::x509::extensions::Extensions;
use crate::x509::{pem, time};

/// One certificate with its original bytes. Cloning is cheap; equality is equality of the DER.
#[derive(Clone)]
pub struct Certificate(Arc<Parts>);

struct Parts {
    der: Bytes,
    /// Identifies the certificate in the cache of signature checks, so that it is hashed only once.
    digest: Digest,
    to_be_signed: Bytes,
    signature_algorithm: SignatureAlgorithm,
    signature: Bytes,
    issuer: DirectoryName,
    subject: DirectoryName,
    subject_text: String,
    organizational_units: Box<[String]>,
    serial: Bytes,
    version: i64,
    not_before_unix_s: i64,
    not_after_unix_s: i64,
    public_key: PublicKey,
    extensions: Extensions,
}

impl Certificate {
    /// Reads the first PEM block of `pem`, whatever its label, as Fabric does.
    pub fn from_pem(pem: &[u8]) -> Result<Self, CertificateError> {
        let der = pem::first_block(pem).ok_or(CertificateError::NotPem)?;
        Self::from_der(&der)
    }

    /// Reads one certificate; bytes after it are an error.
    pub fn from_der(der: &[u8]) -> Result<Self, CertificateError> {
        let mut input = Elements::new(der);
        let mut parts = input.inside(der::SEQUENCE).ok_or_else(|| malformed("frame of the certificate"))?;
        let to_be_signed = parts.tagged(der::SEQUENCE).ok_or_else(|| malformed("frame of the certificate"))?;
        let algorithm = parts.tagged(der::SEQUENCE).ok_or_else(|| malformed("signature algorithm"))?;
        let signature = parts.bits().ok_or_else(|| malformed("signature"))?;
        if !input.is_empty() {
            return Err(malformed("bytes after the certificate"));
        }

        let mut fields = Elements::new(to_be_signed.content);
        let version = read_version(&mut fields).ok_or_else(|| malformed("version"))?;
        let serial = fields.integer().ok_or_else(|| malformed("serial number"))?;
        if serial[0] & 0x80 != 0 {
            return Err(malformed("negative serial number"));
        }
        let inner_algorithm = fields.tagged(der::SEQUENCE).ok_or_else(|| malformed("signature algorithm"))?;
        if inner_algorithm.content != algorithm.content {
            return Err(malformed("inner and outer signature algorithms differ"));
        }
        let signature_algorithm =
            signature_algorithm_of(algorithm.content).ok_or_else(|| malformed("signature algorithm"))?;
        let issuer = DirectoryName::read(&mut fields).ok_or_else(|| malformed("issuer"))?;
        let mut validity = fields.inside(der::SEQUENCE).ok_or_else(|| malformed("validity"))?;
        let not_before_unix_s = time::read(&mut validity).ok_or_else(|| malformed("start of validity"))?;
        let not_after_unix_s = time::read(&mut validity).ok_or_else(|| malformed("end of validity"))?;
        let subject = DirectoryName::read(&mut fields).ok_or_else(|| malformed("subject"))?;
        let key = fields.tagged(der::SEQUENCE).ok_or_else(|| malformed("public key"))?;
        let public_key = PublicKey::from_spki(key.raw)?;
        let extensions = read_extensions(version, &mut fields)?;
        Ok(Self(Arc::new(Parts {
            der: Bytes::copy_from_slice(der),
            digest: hashed::sha256(der),
            to_be_signed: Bytes::copy_from_slice(to_be_signed.raw),
            signature_algorithm,
            signature: Bytes::copy_from_slice(&signature.right_aligned()),
            subject_text: subject.to_string(),
            organizational_units: subject.organizational_units().collect(),
            issuer,
            subject,
            serial: Bytes::copy_from_slice(der::strip_leading_zeros(serial)),
            version,
            not_before_unix_s,
            not_after_unix_s,
            public_key,
            extensions,
        })))
    }

    /// A placeholder for a certificate that is already in a chain's configuration and that [`Self::from_pem`] refuses.
    /// It has no validity and an unknown key, so it certifies nobody and verifies nothing. Its subject and issuer are
    /// kept if they can be found.
    pub(crate) fn unreadable(pem: &[u8]) -> Self {
        let der = pem::first_block(pem).unwrap_or_else(|| pem.to_vec());
        let names = || {
            let mut fields = Elements::new(&der).inside(der::SEQUENCE)?.inside(der::SEQUENCE)?;
            fields.optional(EXPLICIT_0)?;
            let [_serial, _algorithm, issuer, _validity, subject] = std::array::from_fn(|_| fields.any());
            Some([issuer?.raw, subject?.raw])
        };
        let [issuer, subject] = names().unwrap_or_default().map(DirectoryName::opaque);
        let digest = hashed::sha256(&der);
        Self(Arc::new(Parts {
            public_key: PublicKey::unknown(digest.as_ref()),
            der: der.into(),
            digest,
            to_be_signed: Bytes::new(),
            signature_algorithm: SignatureAlgorithm::Unsupported,
            signature: Bytes::new(),
            subject_text: subject.to_string(),
            organizational_units: Box::default(),
            issuer,
            subject,
            serial: Bytes::new(),
            version: VERSION_3,
            not_before_unix_s: 0,
            not_after_unix_s: 0,
            extensions: Extensions::default(),
        }))
    }

    /// The certificate's DER as it was read, or with its signature rewritten to low-S if an MSP has sanitised it.
    #[must_use]
    pub fn der(&self) -> &Bytes {
        &self.0.der
    }

    /// The certificate as one PEM block.
    #[must_use]
    pub fn to_pem(&self) -> String {
        pem::certificate_block(&self.0.der)
    }

    /// The distinguished name of the subject in DER.
    #[must_use]
    pub fn subject_der(&self) -> &Bytes {
        &self.0.subject.der
    }

    /// The distinguished name of the issuer in DER.
    #[must_use]
    pub fn issuer_der(&self) -> &Bytes {
        &self.0.issuer.der
    }

    /// The subject for display, for example in an error.
    #[must_use]
    pub fn subject_text(&self) -> &str {
        &self.0.subject_text
    }

    /// The issuer for display.
    #[must_use]
    pub fn issuer_text(&self) -> String {
        self.0.issuer.to_string()
    }

    /// The certificate's `SubjectPublicKeyInfo` in DER, by which consenters recognise each other.
    #[must_use]
    pub fn spki_der(&self) -> &Bytes {
        self.0.public_key.spki_der()
    }

    /// The public key, ready to verify.
    #[must_use]
    pub fn public_key(&self) -> &PublicKey {
        &self.0.public_key
    }

    /// The organizational units of the subject, in order.
    #[must_use]
    pub fn organizational_units(&self) -> &[String] {
        &self.0.organizational_units
    }

    /// Start of validity in seconds since the Unix epoch.
    #[must_use]
    pub fn not_before_unix_s(&self) -> i64 {
        self.0.not_before_unix_s
    }

    /// End of validity in seconds since the Unix epoch. Replicas never check expiry when they order or verify a block,
    /// because their clocks differ (fabric-channel/CONTRACT.md#validation-at-ordering).
    #[must_use]
    pub fn not_after_unix_s(&self) -> i64 {
        self.0.not_after_unix_s
    }

    /// True if the basic constraints say that this is a certificate authority.
    #[must_use]
    pub fn is_ca(&self) -> bool {
        self.0.extensions.is_ca
    }

    /// The subject key identifier, if the extension is present.
    #[must_use]
    pub fn subject_key_id(&self) -> Option<&[u8]> {
        self.0.extensions.subject_key_id.as_deref()
    }

    /// The authority key identifier, if the extension is present.
    #[must_use]
    pub fn authority_key_id(&self) -> Option<&[u8]> {
        self.0.extensions.authority_key_id.as_deref()
    }

    /// The serial number, big-endian without leading zeros.
    #[must_use]
    pub fn serial(&self) -> &[u8] {
        &self.0.serial
    }

    /// Whether the extended key usages allow the certificate on a TLS server.
    #[must_use]
    pub fn may_authenticate_servers(&self) -> bool {
        self.extensions().may_authenticate_servers
    }

    /// Whether the extended key usages allow the certificate on a TLS client.
    #[must_use]
    pub fn may_authenticate_clients(&self) -> bool {
        self.extensions().may_authenticate_clients
    }

    pub(crate) fn common_name(&self) -> Option<&str> {
        self.0.subject.common_name()
    }

    pub(crate) fn extensions(&self) -> &Extensions {
        &self.0.extensions
    }
}

impl PartialEq for Certificate {
    fn eq(&self, other: &Self) -> bool {
        self.0.der == other.0.der
    }
}

impl Eq for Certificate {}

impl fmt::Debug for Certificate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Certificate({})", self.0.subject_text)
    }
}

/// Reads the certificate's version as X.509 encodes it, where 0 means version 1. `None` if the version is invalid.
fn read_version(fields: &mut Elements<'_>) -> Option<i64> {
    let Some(mut explicit) = fields.optional(EXPLICIT_0)? else { return Some(0) };
    let version = number(explicit.integer()?)?;
    // Accept `i64::MAX` as Go does: it adds one to the version, which overflows and then passes its range check.
    let version = if version == i64::MAX { 0 } else { version };
    (explicit.is_empty() && (0..=VERSION_3).contains(&version)).then_some(version)
}

/// Reads the fields after the certificate's key, and returns its extensions. X.509 versions before 3 have no
/// extensions; whatever is in their place is ignored.
fn read_extensions(version: i64, fields: &mut Elements<'_>) -> Result<Extensions, CertificateError> {
    if version == 0 {
        return Ok(Extensions::default());
    }
    for unique_id in [ISSUER_UNIQUE_ID, SUBJECT_UNIQUE_ID] {
        fields.optional(unique_id).ok_or_else(|| malformed("unique identifier"))?;
    }
    if version < VERSION_3 {
        return Ok(Extensions::default());
    }
    match fields.optional(EXPLICIT_3).ok_or_else(|| malformed("extensions"))? {
        Some(mut list) => Extensions::read(list.inside(der::SEQUENCE).ok_or_else(|| malformed("extensions"))?),
        None => Ok(Extensions::default()),
    }
}

/// The encoded value of X.509 version 3, since versions are counted from zero.
const VERSION_3: i64 = 2;

const EXPLICIT_0: u8 = 0xa0;
const EXPLICIT_3: u8 = 0xa3;
const ISSUER_UNIQUE_ID: u8 = 0x81;
const SUBJECT_UNIQUE_ID: u8 = 0x82;
