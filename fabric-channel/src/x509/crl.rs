//! Certificate revocation lists of an MSP.
//!
//! A list counts against a certificate if its authority key identifier names the certificate's issuer *and* that issuer
//! has signed it; a list with a wrong signature is skipped, not an error. Dates in the list are ignored. See
//! fabric-channel/CONTRACT.md#channel-msps and fabric-channel/CONTRACT.md#identity-validation, step 4.

use std::collections::BTreeSet;

use bytes::Bytes;
use fabric_proto::der::{self, Elements, number};
use fabric_proto::ecdsa::EcdsaSignature;
use thiserror::Error;

use crate::keys::algorithm::{SignatureAlgorithm, signature_algorithm_in_crl};
use crate::keys::hashed;
use crate::x509::certificate::Certificate;
use crate::x509::distinguished_name::is_valid_in_crl;
use crate::x509::extensions::read_frame;
use crate::x509::{pem, signature_cache, time};

#[derive(Debug, Clone)]
pub(crate) struct RevocationList {
    /// Absent if the list has no authority key identifier, which makes every validation against it fail, as in Fabric.
    authority_key_id: Option<Bytes>,
    revoked_serials: BTreeSet<Bytes>,
    to_be_signed: Bytes,
    signature_algorithm: SignatureAlgorithm,
    signature: Bytes,
    /// Identifies the list in the cache of signature checks: its digest, with a prefix that keeps it apart from the
    /// digests of certificates.
    name: Vec<u8>,
}

/// Why a revocation list is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CrlError {
    /// Neither PEM nor DER of a revocation list.
    #[error("malformed certificate revocation list")]
    Malformed,
    /// The list has no authority key identifier.
    #[error("certificate revocation list has no authority key identifier")]
    NoAuthorityKeyId,
}

impl RevocationList {
    /// Parses a revocation list, from PEM if the bytes begin with its PEM header, and otherwise from DER.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, CrlError> {
        if bytes.starts_with(PEM_PREFIX)
            && let Some(der) = pem::first_block_labelled(bytes, LIST_LABEL)
        {
            return Self::parse_der(&der);
        }
        Self::parse_der(bytes)
    }

    fn parse_der(der: &[u8]) -> Result<Self, CrlError> {
        Self::read(der).ok_or(CrlError::Malformed)
    }

    fn read(der: &[u8]) -> Option<Self> {
        let mut input = Elements::new(der);
        let mut parts = input.inside(der::SEQUENCE)?;
        let to_be_signed = parts.tagged(der::SEQUENCE)?;
        let signature_algorithm = signature_algorithm_in_crl(parts.tagged(der::SEQUENCE)?.content)?;
        let signature = parts.bits()?.right_aligned();
        // Re-encode an ECDSA signature from `r` and `s`, as Fabric does, so that trailing bytes are ignored.
        let signature = match signature_algorithm {
            SignatureAlgorithm::Ecdsa(_) => EcdsaSignature::parse_lenient(&signature)?.encode(),
            _ => signature.into_owned(),
        };
        let mut fields = Elements::new(to_be_signed.content);
        if fields.begins_with(der::INTEGER) {
            number(fields.integer()?)?;
        }
        signature_algorithm_in_crl(fields.tagged(der::SEQUENCE)?.content)?;
        if !is_valid_in_crl(fields.inside(der::SEQUENCE)?) {
            return None;
        }
        time::read_in_crl(&mut fields)?;
        if time::is_next(fields) {
            time::read_in_crl(&mut fields)?;
        }
        let revoked_serials = match fields.older_optional(der::SEQUENCE)? {
            Some(revoked) => serials_of(revoked)?,
            None => BTreeSet::new(),
        };
        let authority_key_id = match fields.older_explicit(EXPLICIT_0, der::SEQUENCE)? {
            Some(extensions) => authority_of(extensions)?,
            None => None,
        };
        input.is_empty().then(|| Self {
            authority_key_id,
            revoked_serials,
            to_be_signed: Bytes::copy_from_slice(to_be_signed.raw),
            signature_algorithm,
            signature: signature.into(),
            name: [b"list", hashed::sha256(der).as_ref()].concat(),
        })
    }

    pub(crate) const fn names_authority(&self) -> bool {
        self.authority_key_id.is_some()
    }

    /// True if this list revokes `certificate`, which `issuer` has issued. A signature that cannot be checked here is
    /// treated as valid, so that no certificate is accepted here that peers consider revoked.
    pub(crate) fn revokes(&self, certificate: &Certificate, issuer: &Certificate) -> Result<bool, CrlError> {
        let authority = self.authority_key_id.as_deref().ok_or(CrlError::NoAuthorityKeyId)?;
        let key = issuer.public_key();
        let verify = || key.has_signed(self.signature_algorithm, &self.to_be_signed, &self.signature);
        Ok(issuer.subject_key_id() == Some(authority)
            && self.revoked_serials.contains(certificate.serial())
            && (key.cannot_verify(self.signature_algorithm, &self.signature)
                || signature_cache::verdict(key.spki_digest(), &self.name, verify)))
    }
}

fn serials_of(mut revoked: Elements<'_>) -> Option<BTreeSet<Bytes>> {
    let mut serials = BTreeSet::new();
    while !revoked.is_empty() {
        let mut entry = revoked.inside(der::SEQUENCE)?;
        let serial = entry.integer()?;
        // Skip a negative serial number, because no certificate that parses has one.
        if serial[0] & 0x80 == 0 {
            serials.insert(Bytes::copy_from_slice(der::strip_leading_zeros(serial)));
        }
        time::read_in_crl(&mut entry)?;
        if let Some(mut extensions) = entry.older_optional(der::SEQUENCE)? {
            while !extensions.is_empty() {
                read_frame(&mut extensions)?;
            }
        }
    }
    Some(serials)
}

/// The key identifier in the first authority key identifier extension; `Some(None)` if it is absent or unreadable.
#[allow(clippy::option_option, reason = "a list without it is read, and of no use")]
fn authority_of(mut extensions: Elements<'_>) -> Option<Option<Bytes>> {
    let mut authority = None;
    while !extensions.is_empty() {
        let (oid, _, value) = read_frame(&mut extensions)?;
        if oid == AUTHORITY_KEY_IDENTIFIER && authority.is_none() {
            authority = Some(value);
        }
    }
    Some(authority.and_then(key_identifier_of))
}

/// The key identifier in the value of an authority key identifier extension. None if any part is malformed.
fn key_identifier_of(value: &[u8]) -> Option<Bytes> {
    let mut identifier = Elements::new(value).inside(der::SEQUENCE)?;
    let id = identifier.older_optional(KEY_IDENTIFIER)?.map_or(&[][..], Elements::rest);
    identifier.older_optional(ISSUER)?;
    // Fabric declares the issuer's serial number as a Go structure that its parser cannot fill. So a serial number with
    // a primitive tag is skipped, and one with a constructed tag is an error.
    identifier.older_optional(CONSTRUCTED_SERIAL)?.is_none().then(|| Bytes::copy_from_slice(id))
}

const AUTHORITY_KEY_IDENTIFIER: &[u8] = &[0x55, 0x1d, 35];
const KEY_IDENTIFIER: u8 = 0x80;
const ISSUER: u8 = 0x81;
const CONSTRUCTED_SERIAL: u8 = 0xa2;
const EXPLICIT_0: u8 = 0xa0;
const PEM_PREFIX: &[u8] = b"-----BEGIN X509 CRL";
const LIST_LABEL: &[u8] = b"X509 CRL";
