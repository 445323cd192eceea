//! The TLS listener of a standalone frontend.
//!
//! With mutual TLS a Deliver request must carry the hash of the client's certificate
//! (fabric-channel/CONTRACT.md#deliver), so the certificate's hash goes along with the connection.

use std::sync::Arc;
use std::time::Duration;

use replica_host::tls::{TlsError, accept};
use rustls::{CommonState, ServerConfig};
use rustls_pki_types::CertificateDer;
use tokio::net::{TcpListener, UnixListener};
use tokio_util::sync::CancellationToken;

use crate::api::accept::Accept;
use crate::api::deliver::ClientConnection;
use crate::api::handshakes::Handshakes;
use crate::api::service::Service;
use crate::audit::Caller;

/// Whether the Deliver requests on a connection must carry the hash of the client's TLS certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateBinding {
    /// The listener requires client certificates, so each request must carry the hash of its client's certificate.
    Required,
    /// The listener requires no client certificates.
    NotRequired,
}

/// Serves Fabric clients over TLS until `shutdown`. A failed `accept` or handshake does not affect other clients.
pub async fn serve_tls(
    service: &Service,
    listener: TcpListener,
    config: Arc<ServerConfig>,
    binding: CertificateBinding,
    shutdown: CancellationToken,
) {
    serve(service, listener, config, binding, shutdown).await;
}

/// Serves Fabric clients over TLS on a Unix socket until `shutdown`, for a peer that demands TLS of every orderer.
pub async fn serve_unix_tls(
    service: &Service,
    listener: UnixListener,
    config: Arc<ServerConfig>,
    binding: CertificateBinding,
    shutdown: CancellationToken,
) {
    serve(service, listener, config, binding, shutdown).await;
}

async fn serve(
    service: &Service,
    listener: impl Accept,
    config: Arc<ServerConfig>,
    binding: CertificateBinding,
    shutdown: CancellationToken,
) {
    let mut handshakes = Handshakes::default();
    loop {
        let accepted = shutdown.run_until_cancelled(async {
            handshakes.wait_for_capacity().await;
            listener.accept_client().await
        });
        let Some(accepted) = accepted.await else { return };
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!("a client could not be accepted: {error}");
                // Pause, because most likely no file descriptors are left, and the next `accept` would fail at once.
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let (service, config, shutdown) = (service.clone(), config.clone(), shutdown.clone());
        handshakes.begin(async move {
            match accept(stream, config).await {
                Ok(stream) => {
                    let client = client_connection(address, stream.get_ref().1, binding);
                    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
                    let service = service.called_by(|| caller_with_chain(&client.address, chain, binding));
                    tokio::spawn(async move { service.serve_connection(stream, client, shutdown).await });
                }
                // Count only failures of the TLS protocol. A health probe that merely connects fails with another kind
                // of error.
                Err(TlsError::Protocol(error)) => service.on_handshake_failed(&address, &error),
                Err(error) => tracing::debug!("no TLS with {address}: {error}"),
            }
        });
    }
}

/// Describes the client of a TLS connection by its address and its certificate.
#[must_use]
pub fn client_connection(address: String, connection: &CommonState, binding: CertificateBinding) -> ClientConnection {
    client_with_chain(address, connection.peer_certificates().unwrap_or_default(), binding)
}

/// Describes a client by its address and its certificate chain, which begins with its own certificate. If the listener
/// requires no certificate, requests need not carry its hash, but a client that shows one is still throttled.
#[must_use]
pub fn client_with_chain(
    address: String,
    chain: &[CertificateDer<'_>],
    binding: CertificateBinding,
) -> ClientConnection {
    match (binding, chain.first()) {
        (CertificateBinding::Required, Some(certificate)) => ClientConnection::over_tls(address, certificate),
        (CertificateBinding::NotRequired, Some(certificate)) => ClientConnection::showing(address, certificate),
        (_, None) => ClientConnection::unbound(address),
    }
}

/// Describes a client that has shown this chain, for the audit log. Only a listener that requires certificates verifies
/// them.
#[must_use]
pub fn caller_with_chain(address: &str, chain: &[CertificateDer<'_>], binding: CertificateBinding) -> Caller {
    Caller::over_tls(
        address,
        chain.first().map(|certificate| &certificate[..]),
        binding == CertificateBinding::Required,
    )
}

/// Pause after a client could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
