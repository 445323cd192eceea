//! The small HTTP/1.1 server behind each HTTP endpoint of a node.
//!
//! An [`axum::Router`] answers the requests, and finds the client in each ([`Visitor`]). The server keeps clients from
//! exhausting the node: connections are bounded in number, a request must arrive within [`HttpLimits::read_time_max`],
//! and its answer must be read within [`HttpLimits::write_time_max`].

mod body;
mod client_auth;
mod connection;
mod limits;
mod tls;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use replica_host::net::tcp;
use replica_host::tls::TlsError;
use tokio::net::{TcpListener, lookup_host};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::body::{BodyError, read_body};
pub(crate) use self::client_auth::ClientCertificate;
pub use self::client_auth::{Visitor, require_certificate};
use self::connection::{Handshake, OnRefused};
pub use self::limits::HttpLimits;
pub use self::tls::HttpTls;
use crate::tasks::spawn;

/// Why a server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum HttpServerError {
    /// The address is in use, or does not belong to this machine.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The listen address, as it was configured.
        address: String,
        /// The system's error.
        source: io::Error,
    },
    /// The server's TLS certificate, key or authorities cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// An HTTP server whose socket is bound, but which accepts no connections yet.
#[derive(Debug)]
pub struct HttpServer {
    tcp: TcpListener,
    address: SocketAddr,
    tls: Option<Handshake>,
}

/// A running HTTP server. Dropping this handle does not stop it; cancelling the `stop` token of its start does.
#[derive(Debug)]
pub struct HttpHandle {
    address: SocketAddr,
    accepting: JoinHandle<()>,
}

impl HttpServer {
    /// Binds `address`, which is `host:port`. The host may be a name. Without a host, as in `:9443`, the server listens
    /// on all interfaces.
    ///
    /// # Errors
    /// The address cannot be bound, or the TLS settings cannot be used.
    pub async fn bind(address: &str, tls: Option<&HttpTls>) -> Result<Self, HttpServerError> {
        let explain = |source| HttpServerError::Listen { address: address.to_owned(), source };
        let with_host = if address.starts_with(':') { format!("0.0.0.0{address}") } else { address.to_owned() };
        let mut bound = Err(io::Error::other("the name has no address"));
        for number in lookup_host(with_host).await.map_err(explain)? {
            bound = tcp::listen(number).await;
            if bound.is_ok() {
                break;
            }
        }
        let (tcp, address) = bound.map_err(explain)?;
        let tls = tls.map(HttpTls::server_config).transpose()?.map(|config| Handshake { config, on_refused: None });
        Ok(Self { tcp, address, tls })
    }

    /// Tells `report` of every client that violates TLS or fails its authentication.
    pub(crate) fn on_refused(mut self, report: impl Fn(SocketAddr, &TlsError) + Send + Sync + 'static) -> Self {
        if let Some(tls) = &mut self.tls {
            tls.on_refused = Some(Arc::new(report) as Arc<OnRefused>);
        }
        self
    }

    /// The address on which the server listens. If port 0 was asked for, this has the port that the system chose.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves until `stop` is cancelled. Must be called inside a tokio runtime.
    #[must_use]
    pub fn start(self, router: Router, limits: HttpLimits, stop: CancellationToken) -> HttpHandle {
        HttpHandle { address: self.address, accepting: spawn(self.accept_all(router, limits, stop)) }
    }

    async fn accept_all(self, router: Router, limits: HttpLimits, stop: CancellationToken) {
        let slots = Arc::new(Semaphore::new(limits.connections_max));
        let connections = TaskTracker::new();
        while let Some((slot, stream, peer)) = stop.run_until_cancelled(accept(&self.tcp, &slots)).await.flatten() {
            let (router, tls, stop) = (router.clone(), self.tls.clone(), stop.clone());
            connections.spawn(async move {
                connection::serve(stream, peer, tls, router, limits, stop).await;
                drop(slot);
            });
        }
        connections.close();
        connections.wait().await;
    }
}

impl HttpHandle {
    /// The address on which the server listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits until the last connection has ended. Call this after cancelling the server's `stop` token.
    pub async fn stopped(self) {
        if let Err(error) = self.accepting.await {
            tracing::error!(%error, "an HTTP server ended");
        }
    }
}

type Accepted = (tokio::sync::OwnedSemaphorePermit, tokio::net::TcpStream, SocketAddr);

/// Waits for a free slot in `slots`, then accepts a connection. Never returns `None`, because the semaphore is never
/// closed.
async fn accept(tcp: &TcpListener, slots: &Arc<Semaphore>) -> Option<Accepted> {
    let slot = Arc::clone(slots).acquire_owned().await.ok()?;
    loop {
        match tcp::accept(tcp).await {
            Ok((stream, peer)) => return Some((slot, stream, peer)),
            // The client gave up while its connection was in the listen queue, which is harmless.
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                tracing::warn!(%error, "cannot accept HTTP connections");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// The pause after a failure to accept a connection. When file descriptors run out, only waiting helps.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);
