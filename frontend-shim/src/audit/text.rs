//! Untrusted text, cut to a bounded length for an audit entry.

use fabric_channel::Certificate;
use replica_host::log::printable::truncated;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

/// A text of bounded length, which may come from anybody.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Text(String);

impl Text {
    /// A name or a path, cut to `NAME_BYTES_MAX`.
    #[must_use]
    pub fn name(text: &str) -> Self {
        Self::cut(text, NAME_BYTES_MAX)
    }

    /// A message of a few sentences, cut to `PROSE_BYTES_MAX`.
    #[must_use]
    pub fn prose(text: &str) -> Self {
        Self::cut(text, PROSE_BYTES_MAX)
    }

    fn cut(text: &str, bytes_max: usize) -> Self {
        if text.len() <= bytes_max {
            return Self(text.to_owned());
        }
        Self(format!("{}... ({} bytes)", truncated(text, bytes_max), text.len()))
    }
}

/// The fields by which an audit entry identifies a certificate. A certificate that does not parse has only its hash.
#[derive(Clone, Debug, Serialize)]
pub(super) struct CertificateSummary {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    issuer: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    serial: Option<String>,
    sha256: String,
}

impl CertificateSummary {
    pub(super) fn of(certificate: &Certificate) -> Self {
        let serial = certificate.serial();
        Self {
            subject: Some(Text::name(certificate.subject_text())),
            issuer: Some(Text::name(&certificate.issuer_text())),
            serial: Some(hex::encode(serial.get(..SERIAL_BYTES_MAX).unwrap_or(serial))),
            sha256: hex::encode(Sha256::digest(certificate.der())),
        }
    }

    pub(super) fn of_der(der: &[u8]) -> Self {
        match Certificate::from_der(der) {
            Ok(certificate) => Self::of(&certificate),
            Err(_) => Self { subject: None, issuer: None, serial: None, sha256: hex::encode(Sha256::digest(der)) },
        }
    }
}

const NAME_BYTES_MAX: usize = 256;
const PROSE_BYTES_MAX: usize = 2048;
/// The most bytes of a serial number that are recorded. RFC 5280 allows 20.
const SERIAL_BYTES_MAX: usize = 32;
