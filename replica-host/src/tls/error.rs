//! The errors of TLS.

use std::io;
use std::path::PathBuf;

use rustls::CertificateError;

use super::limits::HANDSHAKE_TIMEOUT;

/// What goes wrong around TLS.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file that cannot be read.
    #[error("{}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    /// A file or text does not hold a usable certificate or private key.
    #[error("{origin}: {reason}")]
    Material {
        /// The file, or the kind of text, that the material came from.
        origin: String,
        reason: String,
    },
    /// A certificate that does not parse.
    #[error("malformed certificate: {0}")]
    Certificate(rustls::Error),
    /// A certificate authority that cannot be trusted because it does not parse.
    #[error("unusable certificate authority: {0}")]
    Authority(String),
    /// The private key supports none of the signature schemes that `TlsIdentity::sign` uses.
    #[error("a private key of a kind that cannot sign here: ECDSA, Ed25519 or RSA is needed")]
    KeyKind,
    /// An address without a host or port.
    #[error("{0:?} is not an address of the form host:port")]
    Address(String),
    /// The connection could not be made or failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// No answer in time.
    #[error("no answer within {} s", HANDSHAKE_TIMEOUT.as_secs())]
    TimedOut,
    /// The other side violated TLS, or failed authentication.
    #[error("{}", plain(.0))]
    Protocol(rustls::Error),
}

/// Converts an error of rustls. Written by hand, because `#[from]` would make the error the source too, and a chain of
/// causes would show it twice.
impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> Self {
        Self::Protocol(error)
    }
}

/// The text of a rustls error, without the names of rustls's own types around a verifier's reason.
fn plain(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::Other(why)) => {
            format!("invalid peer certificate: {}", why.0)
        }
        _ => error.to_string(),
    }
}

/// Separates TLS errors from real I/O errors, for the log. tokio-rustls wraps both in `io::Error`.
pub(super) fn classify_io_error(error: io::Error) -> TlsError {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(inner) => TlsError::Protocol(inner.clone()),
        None => TlsError::Io(error),
    }
}
