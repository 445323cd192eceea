//! The reasons for which a certificate cannot be parsed.

use thiserror::Error;

use crate::keys::algorithm::KeyError;

/// Why bytes are not a certificate that Fabric reads.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CertificateError {
    /// No complete PEM block.
    #[error("not a PEM encoded certificate")]
    NotPem,
    /// Not the DER of one X.509 certificate; the text says which part.
    #[error("malformed certificate: {0}")]
    Malformed(String),
    /// The public key is not usable.
    #[error(transparent)]
    Key(#[from] KeyError),
}

pub(crate) fn malformed(what: &str) -> CertificateError {
    CertificateError::Malformed(what.to_owned())
}
