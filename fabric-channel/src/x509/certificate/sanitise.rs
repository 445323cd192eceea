//! Sanitising: rewriting the ECDSA signature of a certificate to its low-S form.
//!
//! Identities are compared and hashed by their bytes, and anyone can replace `s` by `n - s`. See
//! fabric-channel/CONTRACT.md#identity-validation, step 2.

use fabric_proto::der::{self, Bits, Elements};
use fabric_proto::ecdsa::EcdsaSignature;

use super::{Certificate, EXPLICIT_0, EXPLICIT_3, ISSUER_UNIQUE_ID, SUBJECT_UNIQUE_ID};
use crate::keys::algorithm::{KeyAlgorithm, SignatureAlgorithm};
use crate::x509::error::{CertificateError, malformed};
use crate::x509::extensions::read_frame;

impl Certificate {
    /// True if this certificate's own signature is an ECDSA one, the only kind that is sanitised.
    pub(crate) fn is_ecdsa_signed(&self) -> bool {
        matches!(self.0.signature_algorithm, SignatureAlgorithm::Ecdsa(_))
    }

    /// The same certificate with a low-S signature; itself if it already has one. `issuer` must have signed it.
    pub(crate) fn sanitised_by(&self, issuer: &Self) -> Result<Self, CertificateError> {
        let KeyAlgorithm::Ecdsa(curve) = issuer.public_key().algorithm() else {
            return Ok(self.clone());
        };
        let low = EcdsaSignature::parse_lenient(&self.0.signature)
            .and_then(|signature| signature.encode_low_s(curve))
            .ok_or_else(|| malformed("signature is not a DER encoded ECDSA signature"))?;
        if low[..] == self.0.signature[..] {
            return Ok(self.clone());
        }
        Self::from_der(&self.with_signature(&low)?)
    }

    /// The DER of this certificate with another signature value.
    fn with_signature(&self, signature: &[u8]) -> Result<Vec<u8>, CertificateError> {
        let frame = || malformed("frame of the certificate");
        let outer = der::read_tagged(&self.0.der, der::SEQUENCE).ok_or_else(frame)?;
        let to_be_signed = der::read(outer.content).ok_or_else(frame)?;
        let algorithm = der::read(to_be_signed.rest).ok_or_else(frame)?;
        check_for_older_parser(Elements::new(to_be_signed.content))
            .ok_or_else(|| malformed("fields behind the key"))?;
        let mut bit_string = Vec::with_capacity(signature.len() + 1);
        bit_string.push(0);
        bit_string.extend_from_slice(signature);
        // Keep only the OID and the parameters of the signature algorithm, because Fabric re-encodes these two and
        // drops what follows them.
        let mut identifier = Elements::new(algorithm.content);
        let written: Vec<u8> =
            [identifier.any(), identifier.any()].into_iter().flatten().flat_map(|it| it.raw).copied().collect();
        let algorithm = der::write(der::SEQUENCE, &written);
        let content = [to_be_signed.raw, &algorithm, &der::write(der::BIT_STRING, &bit_string)].concat();
        Ok(der::write(der::SEQUENCE, &content))
    }
}

/// Checks that the certificate's fields after the key parse with Go's older parser `encoding/asn1`. Fabric parses a
/// certificate again with it to rewrite the signature, and it reads those fields in every X.509 version.
fn check_for_older_parser(mut fields: Elements<'_>) -> Option<()> {
    fields.optional(EXPLICIT_0)?;
    for _ in 0..FIELDS_FROM_SERIAL_TO_KEY {
        fields.any()?;
    }
    for tag in [ISSUER_UNIQUE_ID, SUBJECT_UNIQUE_ID] {
        if let Some(unique_id) = fields.older_optional(tag)? {
            Bits::read(unique_id.rest())?;
        }
    }
    if let Some(mut list) = fields.older_explicit(EXPLICIT_3, der::SEQUENCE)? {
        while !list.is_empty() {
            read_frame(&mut list)?;
        }
    }
    Some(())
}

const FIELDS_FROM_SERIAL_TO_KEY: usize = 6;
