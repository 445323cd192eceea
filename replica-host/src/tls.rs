//! TLS for the connections of a process, in either direction.
//!
//! The listener tells its peers apart by ALPN: gRPC clients (`h2`, or nothing), other replicas ([`ALPN_MESH`]) and
//! frontends ([`ALPN_FRONTEND`]). It requests a certificate from all of them. Some clients always present one and
//! expect it to be verified only if the operator says so (Fabric's, for example: fabric-channel/CONTRACT.md#transport).
//! So the handshake checks only possession of the key, and the server of a private protocol then checks the key from
//! [`peer_spki`].
//!
//! Members are identified by the public keys that the group's configuration pins, or by TLS keys that those have signed
//! (delegates), and not by an authority. The cryptographic provider is passed explicitly everywhere, because a library
//! must not own a process-wide default.

mod binding;
mod delegation;
mod dialling;
mod error;
pub mod identity;
mod spki;
pub mod trusted_clients;
mod verifiers;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{CertificateError, ClientConfig, CommonState, RootCertStore, ServerConfig};
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub use self::binding::ConnectionBinding;
use self::delegation::ALPN_DELEGATE;
pub use self::delegation::DelegationError;
use self::dialling::Dialling;
pub use self::error::TlsError;
pub use self::spki::Spki;
use self::verifiers::{ClientVerifier, PinnedServer};
use crate::net::resolver::resolve;
use crate::tls::identity::{Resolver, TlsIdentity};
pub use crate::tls::trusted_clients::TrustedClients;

/// The ALPN name of gRPC, which runs over HTTP/2.
pub const ALPN_GRPC: &[u8] = b"h2";

/// The ALPN name of the protocol between the replicas of a group.
pub const ALPN_MESH: &[u8] = b"ordering-mesh/2";

/// The ALPN name of the protocol between a frontend and a node, in the version without control messages. Nodes dial it
/// to catch up, to restore a ledger and to test the consenters of a move, and so do the clients of
/// `replicated-service`.
pub const ALPN_FRONTEND: &[u8] = b"ordering-frontend/1";

/// The ALPN name of the protocol between a frontend and a node, in the version with control messages.
pub const ALPN_FRONTEND_2: &[u8] = b"ordering-frontend/2";

/// The ALPN name of the protocol between a frontend and a node, in the version with control messages and a hello that
/// proves an enrolment identity. The dialer offers both earlier versions too.
pub const ALPN_FRONTEND_3: &[u8] = b"ordering-frontend/3";

/// The ALPN names that a node accepts from replicas and frontends, each protocol with its newest version first.
pub const ALPN_PRIVATE: [&[u8]; 4] = [ALPN_MESH, ALPN_FRONTEND_3, ALPN_FRONTEND_2, ALPN_FRONTEND];

/// The timeout of connecting, including the handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// What the listener requires of a client during the handshake.
#[derive(Clone, Debug)]
pub enum ClientAuth {
    /// Requests a certificate, and accepts any whose key the client holds, or none. The caller verifies it afterwards.
    Requested,
    /// A certificate that is presented must be one that [`TrustedClients`] accepts; a client need not present one.
    VerifiedIfPresented(Arc<TrustedClients>),
    /// A certificate that [`TrustedClients`] accepts must be presented.
    Required(Arc<TrustedClients>),
}

/// How a dialled server is authenticated.
#[derive(Clone, Debug)]
pub enum ServerTrust {
    /// The server must prove this key, whatever its certificate says: names, dates and issuers change, but the key
    /// identifies the member.
    Pinned(Spki),
    /// The server must present a valid certificate for the dialled name from one of these authorities.
    Authorities(Vec<CertificateDer<'static>>),
}

/// The configuration of a listener that speaks these protocols. TLS 1.2 and 1.3, no session tickets.
///
/// # Errors
/// The provider and the protocol versions do not fit together.
pub fn server_config(
    identity: &TlsIdentity,
    protocols: &[&[u8]],
    client_auth: ClientAuth,
) -> Result<Arc<ServerConfig>, TlsError> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(Arc::new(ClientVerifier { provider: provider(), client_auth }))
        .with_cert_resolver(Arc::new(Resolver(identity.clone())));
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// The configuration of a connection we make for one protocol, presenting `identity` if asked.
///
/// # Errors
/// An authority that does not parse.
pub fn client_config(
    identity: Option<&TlsIdentity>,
    protocol: &[u8],
    trust: ServerTrust,
) -> Result<Arc<ClientConfig>, TlsError> {
    let verifier: Arc<dyn ServerCertVerifier> = match trust {
        ServerTrust::Pinned(pin) => Arc::new(PinnedServer { provider: provider(), pin }),
        ServerTrust::Authorities(authorities) => {
            WebPkiServerVerifier::builder_with_provider(root_store(&authorities)?, provider())
                .build()
                .map_err(|e| TlsError::Authority(e.to_string()))?
        }
    };
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match identity {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.certified_key()))),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![protocol.to_vec()];
    if protocol == ALPN_FRONTEND_3 {
        config.alpn_protocols.extend([ALPN_FRONTEND_2.to_vec(), ALPN_FRONTEND.to_vec()]);
    }
    config.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(config))
}

/// The client configuration that asks a server for its delegate, a TLS key that its long-term key `owner` has signed,
/// and accepts that key.
pub(crate) fn client_config_for_delegate(
    identity: &TlsIdentity,
    protocol: &[u8],
    owner: Spki,
) -> Result<Arc<ClientConfig>, TlsError> {
    let mut config = client_config(Some(identity), protocol, ServerTrust::Pinned(owner))?;
    Arc::make_mut(&mut config).alpn_protocols.push(ALPN_DELEGATE.to_vec());
    Ok(config)
}

/// Connects to the first address of `host:port` that completes the handshake, within [`HANDSHAKE_TIMEOUT`].
///
/// # Errors
/// The address is invalid, the server does not answer, or it fails authentication.
pub async fn dial(
    address: &str,
    config: Arc<ClientConfig>,
) -> Result<tokio_rustls::client::TlsStream<TcpStream>, TlsError> {
    dial_via(address, address, config).await
}

/// Connects to `dialled` within [`HANDSHAKE_TIMEOUT`], but uses the server name of `address` in the handshake.
pub async fn dial_via(
    address: &str,
    dialled: &str,
    config: Arc<ClientConfig>,
) -> Result<tokio_rustls::client::TlsStream<TcpStream>, TlsError> {
    let name = server_name(address)?;
    let deadline = tokio::time::Instant::now() + HANDSHAKE_TIMEOUT;
    let addresses = tokio::time::timeout_at(deadline, resolve(dialled)).await.map_err(|_| TlsError::TimedOut)??;
    Dialling::new(name, config).first_among(addresses, deadline).await
}

/// Completes the handshake with a client within [`HANDSHAKE_TIMEOUT`].
///
/// # Errors
/// The client does not speak TLS, speaks no protocol of ours, or is not trusted.
pub async fn accept<IO>(stream: IO, config: Arc<ServerConfig>) -> Result<tokio_rustls::server::TlsStream<IO>, TlsError>
where
    IO: AsyncRead + AsyncWrite + Unpin,
{
    let accepting = tokio_rustls::TlsAcceptor::from(config).accept(stream);
    tokio::time::timeout(HANDSHAKE_TIMEOUT, accepting).await.map_err(|_| TlsError::TimedOut)?.map_err(classify_io_error)
}

/// The protocol that a client has negotiated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// gRPC, also when the client named no protocol.
    Grpc,
    /// The mesh of replicas.
    Mesh,
    /// A frontend session.
    Frontend,
}

/// The protocol of an accepted connection.
#[must_use]
pub fn protocol_of(connection: &CommonState) -> Protocol {
    match connection.alpn_protocol() {
        Some(ALPN_MESH) => Protocol::Mesh,
        Some(ALPN_FRONTEND | ALPN_FRONTEND_2 | ALPN_FRONTEND_3) => Protocol::Frontend,
        _ => Protocol::Grpc,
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

/// The name a certificate must be valid for when `host:port` is dialled.
fn server_name(address: &str) -> Result<ServerName<'static>, TlsError> {
    let wrong = || TlsError::Address(address.to_owned());
    let (host, port) = address.rsplit_once(':').ok_or_else(wrong)?;
    port.parse::<u16>().map_err(|_| wrong())?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    // Go dials a host name whose last label is a number, but rustls refuses it as a server name. Send no name for such
    // a host: a server with a pinned key needs none.
    let unnamed = |_| ServerName::try_from(format!("{host}.x")).map(|_| std::net::Ipv4Addr::UNSPECIFIED.into());
    ServerName::try_from(host.to_owned()).or_else(unnamed).map_err(|_| wrong())
}

/// Separates TLS errors from real I/O errors, for the log. tokio-rustls wraps both in `io::Error`.
fn classify_io_error(error: io::Error) -> TlsError {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(inner) => TlsError::Protocol(inner.clone()),
        None => TlsError::Io(error),
    }
}

fn root_store(authorities: &[CertificateDer<'static>]) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(authority.clone()).map_err(|e| TlsError::Authority(e.to_string()))?;
    }
    Ok(Arc::new(roots))
}

pub(crate) fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: std::sync::OnceLock<Arc<CryptoProvider>> = std::sync::OnceLock::new();
    PROVIDER.get_or_init(|| Arc::new(default_provider())).clone()
}

pub(crate) fn presented(certificate: &CertificateDer<'_>) -> Result<Spki, rustls::Error> {
    Spki::of_certificate(certificate).map_err(|_| CertificateError::BadEncoding.into())
}

pub(crate) fn presented_owner(certificate: &CertificateDer<'_>) -> Result<Spki, rustls::Error> {
    Spki::of_owner(certificate).map_err(|_| CertificateError::BadEncoding.into())
}

#[cfg(test)]
mod tests;
