//! Bounds the handshakes in progress, each of which has its own task.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use rustls_pki_types::CertificateDer;
use tokio::net::TcpStream;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::server::TlsStream;

use super::acceptor::{Accepted, Acceptor, Acceptors};
use super::counters::{LiveCounters, count};
use super::places::{Admission, Owner, Place, Priority};
use super::socket::Socket;
use crate::tls::{self, Protocol, TlsError};

/// The bounds on one listener's TLS handshakes.
#[derive(Clone, Copy, Debug)]
pub struct ListenerLimits {
    /// How long a handshake may take; more than [`tls::HANDSHAKE_TIMEOUT`] is of no effect.
    pub handshake_time_max: Duration,
    /// Handshakes that may run at once.
    pub handshakes_max: usize,
    /// How long a handshake is safe from eviction by a newer one.
    pub handshake_fair_time: Duration,
}

impl Default for ListenerLimits {
    fn default() -> Self {
        Self {
            handshake_time_max: tls::HANDSHAKE_TIMEOUT,
            handshakes_max: 256,
            handshake_fair_time: Duration::from_secs(1),
        }
    }
}

/// What the handshakes of one listener share with its handle.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) tls: ArcSwapOption<rustls::ServerConfig>,
    pub(super) acceptors: Acceptors,
    pub(super) limits: ListenerLimits,
    pub(super) tally: LiveCounters,
}

pub(super) struct Handshakes {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    /// The handshakes in the order of their start. Finished ones are removed now and then.
    running: VecDeque<Running>,
}

struct Running {
    since: Instant,
    /// The client's address, by which handshakes are counted.
    owner: Owner,
    task: AbortHandle,
}

impl Handshakes {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, tasks: JoinSet::new(), running: VecDeque::new() }
    }

    /// Waits until one more handshake may begin. If none ends, evicts one that has run for `handshake_fair_time`: the
    /// oldest from the address that has the most.
    pub(super) async fn wait_for_capacity(&mut self) {
        loop {
            while self.tasks.try_join_next().is_some() {}
            self.running.retain(|running| !running.task.is_finished());
            if self.tasks.len() < self.shared.limits.handshakes_max {
                return;
            }
            let fair_until = self.running.front().map(|oldest| oldest.since + self.shared.limits.handshake_fair_time);
            tokio::select! {
                _ = self.tasks.join_next() => {}
                () = sleep_until(fair_until.unwrap_or_else(Instant::now)) => self.displace_one(),
            }
        }
    }

    /// Begins the handshake of a new connection.
    pub(super) fn enter(&mut self, stream: TcpStream, peer: SocketAddr) {
        let task = self.tasks.spawn(receive(stream, peer, Arc::clone(&self.shared)));
        self.running.push_back(Running { since: Instant::now(), owner: Owner::of_address(peer.ip()), task });
    }

    fn displace_one(&mut self) {
        let had_time = |running: &Running| running.since.elapsed() >= self.shared.limits.handshake_fair_time;
        let mut counts: BTreeMap<&Owner, usize> = BTreeMap::new();
        for running in &self.running {
            *counts.entry(&running.owner).or_default() += 1;
        }
        let old = self.running.iter().take_while(|running| had_time(running)).enumerate();
        let place = old.max_by_key(|(at, running)| (counts.get(&running.owner), Reverse(*at))).map_or(0, |(at, _)| at);
        if let Some(oldest) = self.running.remove(place) {
            oldest.task.abort();
            count(&self.shared.tally.handshakes_displaced);
        }
    }
}

async fn receive(stream: TcpStream, peer: SocketAddr, shared: Arc<Shared>) {
    let Some(config) = shared.tls.load_full() else {
        return pass_plain(stream, peer, &shared);
    };
    let handshake = timeout(shared.limits.handshake_time_max, tls::accept(stream, config));
    match handshake.await.unwrap_or(Err(TlsError::TimedOut)) {
        Ok(stream) => pass_tls(stream, peer, &shared),
        Err(TlsError::TimedOut) => {
            count(&shared.tally.handshakes_timed_out);
            tracing::debug!(%peer, "TLS handshake took too long");
        }
        Err(error) => {
            count(&shared.tally.handshakes_failed);
            if matches!(error, TlsError::Protocol(rustls::Error::NoCertificatesPresented)) {
                count(&shared.tally.anonymous_handshakes);
            }
            tracing::debug!(%peer, %error, "TLS handshake failed");
        }
    }
}

fn pass_plain(stream: TcpStream, peer: SocketAddr, shared: &Shared) {
    let Some(acceptor) = &shared.acceptors.grpc else { return reject_unserved(peer, shared) };
    let certificates = Vec::new();
    let Some((place, priority)) = enter(acceptor, peer, &certificates, shared) else { return };
    pass(acceptor, Accepted { socket: Socket::plain(stream, place), peer, certificates, priority }, shared);
}

fn pass_tls(stream: TlsStream<TcpStream>, peer: SocketAddr, shared: &Shared) {
    let (_, session) = stream.get_ref();
    let (acceptor, is_private) = match tls::protocol_of(session) {
        Protocol::Grpc => (&shared.acceptors.grpc, false),
        Protocol::Mesh => (&shared.acceptors.mesh, true),
        Protocol::Frontend => (&shared.acceptors.frontend, true),
    };
    let Some(acceptor) = acceptor else { return reject_unserved(peer, shared) };
    let certificates = session.peer_certificates().unwrap_or_default();
    if is_private && certificates.is_empty() {
        count(&shared.tally.without_certificate);
        tracing::debug!(%peer, "a node or frontend must show a certificate");
        return;
    }
    let certificates: Vec<_> = certificates.iter().map(|certificate| certificate.clone().into_owned()).collect();
    let Some((place, priority)) = enter(acceptor, peer, &certificates, shared) else { return };
    pass(acceptor, Accepted { socket: Socket::tls(stream, place), peer, certificates, priority }, shared);
}

/// Asks the acceptor to admit a connection, and counts an eviction or a refusal. Returns the connection's slot and the
/// peer's rank, or `None` if the acceptor is full.
fn enter(
    acceptor: &Acceptor,
    peer: SocketAddr,
    certificates: &[CertificateDer<'static>],
    shared: &Shared,
) -> Option<(Place, Priority)> {
    let (entrance, priority) = acceptor.enter(peer, certificates);
    match entrance {
        Admission::Free(place) => Some((place, priority)),
        Admission::AfterEviction(place) => {
            count(&shared.tally.connections_displaced);
            Some((place, priority))
        }
        Admission::Full => {
            reject_overload(peer, shared);
            None
        }
    }
}

fn pass(acceptor: &Acceptor, accepted: Accepted, shared: &Shared) {
    let peer = accepted.peer;
    if acceptor.pass(accepted) {
        count(&shared.tally.accepted);
    } else {
        reject_unserved(peer, shared);
    }
}

fn reject_unserved(peer: SocketAddr, shared: &Shared) {
    count(&shared.tally.not_served);
    tracing::debug!(%peer, "a protocol that is not served here");
}

fn reject_overload(peer: SocketAddr, shared: &Shared) {
    count(&shared.tally.overloaded);
    tracing::debug!(%peer, "too many connections of this kind");
}
