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
    /// The address is in use, or is none of this machine.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// As it was written.
        address: String,
        /// The system's error.
        source: io::Error,
    },
    /// Its certificates.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// A bound socket that accepts nothing yet.
#[derive(Debug)]
pub struct HttpServer {
    tcp: TcpListener,
    address: SocketAddr,
    tls: Option<Handshake>,
}

/// A running server. Dropping it does not end it; cancelling the token it was started with does.
#[derive(Debug)]
pub struct HttpHandle {
    address: SocketAddr,
    accepting: JoinHandle<()>,
}

impl HttpServer {
    /// Takes the address, `host:port`. The host may be a name; without one, as in `:9443`, it is every address of the
    /// machine.
    ///
    /// # Errors
    /// [`HttpServerError`].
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

    /// Where it listens; the port is the real one if 0 was asked for.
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
    /// Where it listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits for the end of the last connection, after the token was cancelled.
    pub async fn stopped(self) {
        if let Err(error) = self.accepting.await {
            tracing::error!(%error, "an HTTP server ended");
        }
    }
}

type Accepted = (tokio::sync::OwnedSemaphorePermit, tokio::net::TcpStream, SocketAddr);

/// The next connection for which there is capacity. `None` never comes: the semaphore is not closed.
async fn accept(tcp: &TcpListener, slots: &Arc<Semaphore>) -> Option<Accepted> {
    let slot = Arc::clone(slots).acquire_owned().await.ok()?;
    loop {
        match tcp::accept(tcp).await {
            Ok((stream, peer)) => return Some((slot, stream, peer)),
            // The connection was aborted in the backlog, which is harmless.
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                tracing::warn!(%error, "cannot accept HTTP connections");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Only waiting helps when file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);
