//! The public key of a certificate, by which members are pinned.

use bytes::Bytes;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, CommonState};
use rustls_pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::error::TlsError;

/// A certificate's public key: its `SubjectPublicKeyInfo` in DER. What members of a group are pinned by.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Spki(Bytes);

impl Spki {
    /// Takes the DER bytes as they are.
    #[must_use]
    pub const fn from_der(der: Bytes) -> Self {
        Self(der)
    }

    /// The public key of a certificate.
    ///
    /// # Errors
    /// The certificate does not parse.
    pub fn of_certificate(certificate: &CertificateDer<'_>) -> Result<Self, TlsError> {
        match ParsedCertificate::try_from(certificate) {
            Ok(parsed) => Ok(Self(Bytes::copy_from_slice(&parsed.subject_public_key_info()))),
            // The parser of rustls also validates: it refuses X.509 version 1, for example, which OpenSSL makes by
            // default. So try a lenient parser.
            Err(error) => match X509Certificate::from_der(certificate) {
                Ok(([], parsed)) => Ok(Self(Bytes::copy_from_slice(parsed.public_key().raw))),
                _ => Err(TlsError::Certificate(error)),
            },
        }
    }

    /// The DER bytes.
    #[must_use]
    pub fn der(&self) -> &Bytes {
        &self.0
    }
}

impl std::fmt::Display for Spki {
    /// Writes the first eight hexadecimal digits of the key's SHA-256.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", hex::encode(&Sha256::digest(&self.0)[..4]))
    }
}

impl std::fmt::Debug for Spki {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Spki({self})")
    }
}

/// The public key that the other side has proved to own; `None` if it presented no certificate. A private protocol
/// refuses a peer without one.
///
/// # Errors
/// The certificate does not parse.
pub fn peer_spki(connection: &CommonState) -> Result<Option<Spki>, TlsError> {
    connection.peer_certificates().and_then(<[_]>::first).map(Spki::of_certificate).transpose()
}

pub(super) fn presented(certificate: &CertificateDer<'_>) -> Result<Spki, rustls::Error> {
    Spki::of_certificate(certificate).map_err(|_| CertificateError::BadEncoding.into())
}
