//! The listening socket: one TLS listener for three protocols, told apart by ALPN.
//!
//! `h2`, or no ALPN at all, is gRPC; [`crate::tls::ALPN_MESH`] and [`crate::tls::ALPN_FRONTEND`] are the private
//! protocols. Each connection arrives as an authenticated byte stream in the bounded queue of its [`Acceptor`], with
//! the peer's address and the certificates whose key it has proved to hold. The private protocols require a
//! certificate, but the consumer decides whether it is the right one. For Fabric's requirements, as an example, see
//! fabric-channel/CONTRACT.md#transport.
//!
//! Each acceptor has its own bound on open connections, so that clients cannot crowd out other nodes. A classifying
//! acceptor ranks a peer by its certificate before it admits the connection, and every acceptor evicts from the peer
//! with the most connections ([`PlaceLimits`]). Handshakes are bounded in time and in number. When too many run at
//! once, an old one is aborted once it has run for a minimum time, so a peer that connects and stays silent disturbs no
//! other.

mod acceptor;
mod counters;
mod handshakes;
mod places;
mod socket;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

pub use self::acceptor::{
    Accepted, Acceptor, Acceptors, Classifier, FRONTEND_CONNECTIONS_MAX, FRONTEND_PLACES, GRPC_CONNECTIONS_MAX,
    MESH_CONNECTIONS_MAX, acceptor, classifying_acceptor,
};
pub use self::counters::ListenerCounters;
use self::counters::LiveCounters;
pub use self::handshakes::ListenerLimits;
use self::handshakes::{Handshakes, Shared};
pub use self::places::{PlaceLimits, Priority};
pub use self::socket::Socket;
use crate::log::pace::LogPace;
use crate::net::restart::needs_restart;
use crate::sockets::tcp;

/// A bound socket that accepts nothing yet.
#[derive(Debug)]
pub struct Listener {
    tcp: TcpListener,
    address: SocketAddr,
}

/// Whether a listener uses TLS.
#[derive(Clone, Debug)]
pub enum Security {
    /// No TLS: gRPC in the clear, and no other protocol.
    Plain,
    /// TLS with this configuration, which also lists the ALPN protocols that the listener offers.
    Tls(Arc<rustls::ServerConfig>),
}

/// Why a listener cannot start.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {source}")]
pub struct ListenError {
    pub address: SocketAddr,
    /// The system's error, for example because another process listens there.
    pub source: io::Error,
}

/// A running listener. Dropping it closes the socket in the background; accepted connections live on.
#[derive(Debug)]
pub struct ListenerHandle {
    address: SocketAddr,
    shared: Arc<Shared>,
    accepting: AbortOnDropHandle<()>,
}

impl Listener {
    /// Binds the socket.
    pub async fn bind(address: SocketAddr) -> Result<Self, ListenError> {
        let (tcp, address) = tcp::listen(address).await.map_err(|source| ListenError { address, source })?;
        Ok(Self { tcp, address })
    }

    /// The bound address, with the real port if 0 was asked for.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Begins to accept. Must be called inside a tokio runtime.
    #[must_use]
    pub fn start(self, security: Security, acceptors: Acceptors, limits: ListenerLimits) -> ListenerHandle {
        let tls = match security {
            Security::Plain => None,
            Security::Tls(config) => Some(config),
        };
        let shared =
            Arc::new(Shared { tls: ArcSwapOption::new(tls), acceptors, limits, tally: LiveCounters::default() });
        let (tcp, serving) = (self.tcp, Arc::clone(&shared));
        let accepting = tokio::spawn(async move { while needs_restart(accept_all(&tcp, &serving)).await {} });
        ListenerHandle { address: self.address, shared, accepting: AbortOnDropHandle::new(accepting) }
    }
}

impl ListenerHandle {
    /// The bound address.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Uses this configuration for handshakes that begin from now on: trusted authorities can change. Does nothing for
    /// a listener without TLS.
    pub fn replace_tls(&self, config: Arc<rustls::ServerConfig>) {
        if self.shared.tls.load().is_some() {
            self.shared.tls.store(Some(config));
        }
    }

    /// How many connections were accepted so far, and how many failed or were refused for each reason.
    #[must_use]
    pub fn counters(&self) -> ListenerCounters {
        self.shared.tally.counters()
    }

    /// How many handshakes have failed because the client showed no certificate, and one is required.
    #[must_use]
    pub fn anonymous_handshakes(&self) -> u64 {
        self.shared.tally.anonymous_handshakes.load(Ordering::Relaxed)
    }

    /// Closes the socket, and waits until the address is free.
    pub async fn close(self) {
        self.accepting.abort();
        drop(self.accepting.await);
    }
}

async fn accept_all(tcp: &TcpListener, shared: &Arc<Shared>) {
    let mut handshakes = Handshakes::new(Arc::clone(shared));
    let pace = LogPace::default();
    loop {
        handshakes.wait_for_capacity().await;
        match tcp::accept(tcp).await {
            Ok((stream, peer)) => handshakes.enter(stream, peer),
            Err(error) => on_accept_error(&error, &pace).await,
        }
    }
}

/// Logs a failed accept and pauses, since only waiting helps when file descriptors run out. A connection that was
/// aborted in the backlog is harmless and ignored.
async fn on_accept_error(error: &io::Error, pace: &LogPace) {
    if error.kind() == io::ErrorKind::ConnectionAborted {
        return;
    }
    if let Some(held_back) = pace.due() {
        tracing::warn!(%error, held_back, "cannot accept connections");
    }
    tokio::time::sleep(ACCEPT_PAUSE).await;
}

const ACCEPT_PAUSE: Duration = Duration::from_millis(200);
