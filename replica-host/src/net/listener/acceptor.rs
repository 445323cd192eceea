//! The bounded queue in which the accepted connections of one protocol wait to be served.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls_pki_types::CertificateDer;
use tokio::sync::mpsc;

use super::places::{Admission, Owner, Peer, PlaceLimits, Places, Priority};
use super::socket::Socket;
use crate::tls::Spki;

/// A connection that an acceptor has admitted.
#[derive(Debug)]
pub struct Accepted {
    pub socket: Socket,
    pub peer: SocketAddr,
    /// The certificate chain that the peer presented, its own certificate first; empty if it presented none. The peer
    /// holds the key of the first; nothing else has been checked.
    pub certificates: Vec<CertificateDer<'static>>,
    /// The rank that the peer's certificate gave it: member, client or stranger.
    pub priority: Priority,
}

/// A function that ranks the owner of a client certificate as member, client or stranger.
pub type Classifier = dyn Fn(&CertificateDer<'static>) -> Priority + Send + Sync;

/// Admits the connections of one protocol. Several listeners may share it; clones are the same acceptor.
#[derive(Clone)]
pub struct Acceptor {
    sender: mpsc::Sender<Accepted>,
    places: Arc<Places>,
    classify: Option<Arc<Classifier>>,
}

/// The acceptors of one listener. A protocol without one is not served.
#[derive(Clone, Debug, Default)]
pub struct Acceptors {
    /// The application's gRPC services.
    pub grpc: Option<Acceptor>,
    /// Links of other replicas.
    pub mesh: Option<Acceptor>,
    /// Sessions of frontends.
    pub frontend: Option<Acceptor>,
}

/// Creates an acceptor for at most `connections_max` open connections, and the queue from which a server takes them.
/// Peers are told apart by IP address. The queue has a slot for each connection, so a slow server never blocks the
/// listener.
#[must_use]
pub fn acceptor(connections_max: usize) -> (Acceptor, mpsc::Receiver<Accepted>) {
    acceptor_with(PlaceLimits::of(connections_max), None)
}

/// Creates an acceptor that ranks each peer by its certificate before it admits the connection, and its queue. Members
/// and clients are told apart by key, strangers by IP address.
#[must_use]
pub fn classifying_acceptor(limits: PlaceLimits, classify: Arc<Classifier>) -> (Acceptor, mpsc::Receiver<Accepted>) {
    acceptor_with(limits, Some(classify))
}

fn acceptor_with(limits: PlaceLimits, classify: Option<Arc<Classifier>>) -> (Acceptor, mpsc::Receiver<Accepted>) {
    let (sender, receiver) = mpsc::channel(limits.connections_max.max(1));
    (Acceptor { sender, places: Places::new(limits), classify }, receiver)
}

impl Acceptor {
    /// Ranks the peer of a new connection, and decides whether the connection may stay open. Returns that decision and
    /// the peer's rank.
    pub(super) fn enter(&self, peer: SocketAddr, certificates: &[CertificateDer<'static>]) -> (Admission, Priority) {
        let (priority, owner) = match (&self.classify, certificates.first()) {
            (None, _) => (Priority::Client, None),
            (Some(_), None) => (Priority::Stranger, None),
            (Some(classify), Some(certificate)) => match classify(certificate) {
                Priority::Stranger => (Priority::Stranger, None),
                known => (known, Spki::of_owner(certificate).ok()),
            },
        };
        let owner = owner.map_or_else(|| Owner::of_address(peer.ip()), Owner::Key);
        (self.places.enter(Peer { priority, owner }), priority)
    }

    /// Queues an admitted connection for its server. The queue has a slot for each connection that may be open, so this
    /// returns false only if the server is gone or has stalled.
    pub(super) fn pass(&self, accepted: Accepted) -> bool {
        self.sender.try_send(accepted).is_ok()
    }
}

impl std::fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Acceptor").field("places", &self.places).finish_non_exhaustive()
    }
}

/// Most gRPC connections at once.
pub const GRPC_CONNECTIONS_MAX: usize = 8192;

/// Most mesh connections at once: a link per peer and group, and those that are being replaced.
pub const MESH_CONNECTIONS_MAX: usize = 1024;

/// Most frontend connections at once.
pub const FRONTEND_CONNECTIONS_MAX: usize = 1024;

/// The bounds of the acceptor for frontends, and for members that fetch application data.
pub const FRONTEND_PLACES: PlaceLimits = PlaceLimits {
    // Peers with unknown certificates need few connections: they are only told why they are refused.
    strangers_max: 64,
    // A frontend has one session for each group, and several frontends may share a certificate.
    per_client_max: 128,
    // A member also fetches application data, over a few connections for each group.
    per_member_max: FRONTEND_CONNECTIONS_MAX / 4,
    ..PlaceLimits::of(FRONTEND_CONNECTIONS_MAX)
};
