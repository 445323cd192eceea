//! Builds the rustls configurations of listeners and of outgoing connections.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::CertificateDer;

use super::alpn::{ALPN_FRONTEND, ALPN_FRONTEND_2, ALPN_FRONTEND_3};
use super::delegation::ALPN_DELEGATE;
use super::error::TlsError;
use super::identity::{Resolver, TlsIdentity};
use super::provider::provider;
use super::spki::Spki;
use super::verifiers::{ClientAuth, ClientVerifier, PinnedServer};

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

fn root_store(authorities: &[CertificateDer<'static>]) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(authority.clone()).map_err(|e| TlsError::Authority(e.to_string()))?;
    }
    Ok(Arc::new(roots))
}
