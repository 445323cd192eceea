//! Accepts the TLS certificates of clients by the rules of Fabric's listeners.
//!
//! The verifier of rustls differs from Go's in both directions. It refuses a client certificate of version 1 or with
//! `CA:TRUE`, which OpenSSL makes by default. It also lets anything in the list of roots issue certificates, even an
//! expired authority or a listed client.

use std::sync::Arc;

use fabric_channel::limits::CLIENT_INTERMEDIATE_CHECKS_MAX;
use fabric_channel::{Certificate, ChainError, check_tls_client};
use replica_host::tls::trusted_clients::ChainVerifier;
use rustls::{CertificateError, OtherError};
use rustls_pki_types::{CertificateDer, UnixTime};

/// Makes a verifier of client certificates that follows Fabric's rules, for
/// [`replica_host::tls::TrustedClients::verifying_with`].
#[must_use]
pub fn as_fabric(authorities: &[CertificateDer<'static>]) -> Arc<dyn ChainVerifier> {
    let parse = |der: &CertificateDer<'_>| {
        Certificate::from_der(der)
            .inspect_err(|error| tracing::warn!("unusable authority of TLS clients: {error}"))
            .ok()
    };
    Arc::new(Roots(authorities.iter().filter_map(parse).collect()))
}

#[derive(Debug)]
struct Roots(Vec<Certificate>);

impl ChainVerifier for Roots {
    fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let parse = |der: &CertificateDer<'_>| Certificate::from_der(der).map_err(other);
        let intermediates = intermediates.iter().map(parse).collect::<Result<_, _>>()?;
        let now_unix_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let checked = check_tls_client(&self.0, &parse(end_entity)?, intermediates, now_unix_s);
        // The kind of error determines the TLS alert that the client gets.
        Ok(checked.map_err(|error| match error {
            ChainError::UnknownAuthority => CertificateError::UnknownIssuer,
            ChainError::OutsideOfValidity => CertificateError::Expired,
            ChainError::KeyUsage => CertificateError::InvalidPurpose,
            ChainError::TooManyChecks => other(TooManyChecks),
            error => other(error),
        })?)
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the search for its chain takes too many steps; at most {CLIENT_INTERMEDIATE_CHECKS_MAX} intermediates are tried"
)]
struct TooManyChecks;

fn other(error: impl std::error::Error + Send + Sync + 'static) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(error)))
}

#[cfg(test)]
mod tests;
