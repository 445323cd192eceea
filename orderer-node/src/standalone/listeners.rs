//! The sockets on which a standalone frontend serves clients.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use frontend_shim::api::service::Service;
use frontend_shim::api::tls_clients::{CertificateBinding, serve_tls, serve_unix_tls};
use frontend_shim::channels::Channels;
use frontend_shim::identity::client_chains;
use replica_host::net::tcp;
use replica_host::net::unix::NamedSocket;
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{ALPN_GRPC, ClientAuth, TlsError, TrustedClients, server_config};
use rustls_pki_types::CertificateDer;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::config::{ClientListener, ListenOn};
use crate::node::connections::bind_unix;
use crate::node::services::authorities;

/// A listener whose certificates are loaded, and which is not bound yet.
pub(super) struct PlannedListener {
    pub(super) on: ListenOn,
    tls: Option<ServerTls>,
}

struct ServerTls {
    identity: TlsIdentity,
    /// The authorities accepted besides those of the channels. `None` unless client certificates are required.
    client_authorities: Option<Vec<CertificateDer<'static>>>,
    /// A client certificate is also accepted if it was valid this long ago.
    time_shift: Duration,
}

/// A bound listener.
pub(super) struct Listener {
    pub(super) socket: Socket,
    tls: Option<(Arc<rustls::ServerConfig>, CertificateBinding)>,
}

pub(super) enum Socket {
    Unix(PathBuf, NamedSocket),
    Tcp(SocketAddr, TcpListener),
}

impl PlannedListener {
    pub(super) fn load(listener: ClientListener) -> anyhow::Result<Self> {
        let tls = listener.tls.map(|files| {
            anyhow::Ok(ServerTls {
                identity: TlsIdentity::load(&files.server.certificate, &files.server.key)?,
                client_authorities: files
                    .client_auth_required
                    .then(|| authorities(&files.client_root_cas))
                    .transpose()?,
                time_shift: files.time_shift,
            })
        });
        Ok(Self { on: listener.on, tls: tls.transpose()? })
    }

    pub(super) fn identity(&self) -> Option<&TlsIdentity> {
        self.tls.as_ref().map(|tls| &tls.identity)
    }

    pub(super) async fn bind(self, channels: &Channels) -> anyhow::Result<Listener> {
        let socket = match self.on {
            ListenOn::Unix { path, mode } => Socket::Unix(path.clone(), bind_unix(&path, mode)?.removed_at_end()),
            ListenOn::Tcp(address) => {
                let bound = tcp::listen(address.resolve().await?).await;
                let (listener, bound) = bound.with_context(|| format!("cannot listen on {address}"))?;
                Socket::Tcp(bound, listener)
            }
        };
        Ok(Listener { socket, tls: self.tls.map(|tls| security(tls, channels)).transpose()? })
    }
}

impl Listener {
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

/// Builds a listener's TLS configuration. A required client certificate may come from any organisation of the channels
/// (fabric-channel/CONTRACT.md#transport).
fn security(tls: ServerTls, channels: &Channels) -> Result<(Arc<rustls::ServerConfig>, CertificateBinding), TlsError> {
    let (client_auth, binding) = match tls.client_authorities {
        None => (ClientAuth::Requested, CertificateBinding::NotRequired),
        Some(more) => {
            let trusted = TrustedClients::following(channels.clone(), more)?
                .with_time_shift(tls.time_shift)
                .verifying_with(client_chains::as_fabric);
            (ClientAuth::Required(Arc::new(trusted)), CertificateBinding::Required)
        }
    };
    Ok((server_config(&tls.identity, &[ALPN_GRPC], client_auth)?, binding))
}
