//! Validates the certificate of a TLS client as Go's TLS server does.

use crate::msp::chain::{CaTree, ChainError};
use crate::x509::certificate::Certificate;

/// Checks the certificate that a client presents with these intermediates, at this time.
///
/// A certificate that is itself among the roots needs no issuer. Its version and basic constraints do not matter, but
/// dates, critical extensions and extended key usages do, in the whole chain including the root.
///
/// # Errors
/// Why there is no valid chain. [`ChainError::KeyUsage`] is about client authentication here, and
/// [`ChainError::OutsideOfValidity`] about the given time. [`ChainError::TooManyChecks`] is also about
/// [`crate::limits::CLIENT_INTERMEDIATE_CHECKS_MAX`].
pub fn check_tls_client(
    roots: &[Certificate],
    certificate: &Certificate,
    intermediates: Vec<Certificate>,
    now_unix_s: i64,
) -> Result<(), ChainError> {
    CaTree::new(roots.to_vec(), intermediates).check_tls_client(certificate, now_unix_s)
}
