//! The sockets on which a standalone frontend serves clients.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use frontend_shim::api::service::Service;
use frontend_shim::api::tls_clients::{CertificateBinding, serve_tls, serve_unix_tls};
use frontend_shim::channels::Channels;
use frontend_shim::identity::client_chains;
use replica_host::net::tcp;
use replica_host::net::unix::NamedSocket;
use replica_host::tls::{ALPN_GRPC, ClientAuth, TlsError, TrustedClients, server_config};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::config::{ListenerSettings, ServerTls, SocketOptions};
use super::error::StandaloneError;

/// A bound listener.
pub(super) struct Listener {
    pub(super) socket: Socket,
    tls: Option<(Arc<rustls::ServerConfig>, CertificateBinding)>,
}

pub(super) enum Socket {
    Unix(PathBuf, NamedSocket),
    Tcp(SocketAddr, TcpListener),
}

impl Listener {
    pub(super) async fn bind(
        settings: ListenerSettings,
        options: &mut BTreeMap<PathBuf, SocketOptions>,
        channels: &Channels,
    ) -> Result<Self, StandaloneError> {
        let (socket, tls) = match settings {
            ListenerSettings::Unix(path) => {
                let SocketOptions { mode, tls } = options.remove(&path).unwrap_or_default();
                (Socket::Unix(path.clone(), bind_unix(&path, mode)?), tls)
            }
            ListenerSettings::Plain(address) => (bind_tcp(address).await?, None),
            ListenerSettings::Tls { address, identity, client_authorities } => {
                (bind_tcp(address).await?, Some(ServerTls { identity, client_authorities }))
            }
        };
        Ok(Self { socket, tls: tls.map(|tls| security(tls, channels)).transpose()? })
    }

    pub(super) async fn serve(self, service: Service, stop: CancellationToken) {
        match (self.socket, self.tls) {
            (Socket::Unix(path, socket), None) => {
                tracing::info!("clients are served on {}", path.display());
                socket.serve(|listener| service.serve_unix(listener, stop.clone())).await;
            }
            (Socket::Unix(path, socket), Some((config, binding))) => {
                tracing::info!("clients are served on {}, with TLS", path.display());
                socket
                    .serve(|listener| serve_unix_tls(&service, listener, Arc::clone(&config), binding, stop.clone()))
                    .await;
            }
            (Socket::Tcp(address, listener), None) => {
                tracing::info!("clients are served on {address}, without TLS");
                service.serve_tcp(listener, stop).await;
            }
            (Socket::Tcp(address, listener), Some((config, binding))) => {
                tracing::info!("clients are served on {address}, with TLS");
                serve_tls(&service, listener, config, binding, stop).await;
            }
        }
    }
}

/// Required certificates may be of any organization of the channels (fabric-channel/CONTRACT.md#transport).
fn security(tls: ServerTls, channels: &Channels) -> Result<(Arc<rustls::ServerConfig>, CertificateBinding), TlsError> {
    let (client_auth, binding) = match tls.client_authorities {
        None => (ClientAuth::Requested, CertificateBinding::NotRequired),
        Some(more) => {
            let trusted = TrustedClients::following(channels.clone(), more)?.verifying_with(client_chains::as_fabric);
            (ClientAuth::Required(Arc::new(trusted)), CertificateBinding::Required)
        }
    };
    Ok((server_config(&tls.identity, &[ALPN_GRPC], client_auth)?, binding))
}

async fn bind_tcp(address: SocketAddr) -> Result<Socket, StandaloneError> {
    let bound = tcp::listen(address).await.map(|(listener, bound)| Socket::Tcp(bound, listener));
    bound.map_err(|source| StandaloneError::Listen { address: address.to_string(), source })
}

pub(super) fn bind_unix(path: &Path, mode: Option<u32>) -> Result<NamedSocket, StandaloneError> {
    NamedSocket::bind(path, mode)
        .map_err(|source| StandaloneError::Listen { address: path.display().to_string(), source })
}
