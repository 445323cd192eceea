//! Doors: where accepted connections of one protocol wait to be taken, with the bound on how many may be open.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls_pki_types::CertificateDer;
use tokio::sync::mpsc;

use super::Socket;
use super::places::{Entrance, Owner, Peer, PlaceLimits, Places, Priority};
use crate::tls::Spki;

/// A connection that came through a door.
#[derive(Debug)]
pub struct Accepted {
    /// The bytes.
    pub socket: Socket,
    /// Who is at the other end, as far as IP knows.
    pub peer: SocketAddr,
    /// The chain the peer showed, its own certificate first; empty if it showed none. It holds the key of the first;
    /// nothing else has been checked.
    pub certificates: Vec<CertificateDer<'static>>,
    /// What the door took the peer for when it gave it a place.
    pub standing: Priority,
}

/// Says what the owner of a certificate is to this node.
pub type Judge = dyn Fn(&CertificateDer<'static>) -> Priority + Send + Sync;

/// Passes on connections of one protocol. Several listeners may share a door; clones are the same door.
#[derive(Clone)]
pub struct Acceptor {
    sender: mpsc::Sender<Accepted>,
    places: Arc<Places>,
    classify: Option<Arc<Judge>>,
}

/// The doors behind one listener. A protocol without a door is not served.
#[derive(Clone, Debug, Default)]
pub struct Acceptors {
    /// gRPC: `AtomicBroadcast` and health.
    pub grpc: Option<Acceptor>,
    /// Links of other replicas.
    pub mesh: Option<Acceptor>,
    /// Sessions of frontends.
    pub frontend: Option<Acceptor>,
}

/// Makes a door that lets so many connections be open at once, and the end where they come out. So many may also wait to
/// be taken, so whoever takes them is never what limits the listener. Connections are counted by address.
#[must_use]
pub fn acceptor(connections_max: usize) -> (Acceptor, mpsc::Receiver<Accepted>) {
    acceptor_with(PlaceLimits::of(connections_max), None)
}

/// Makes a door that asks `classify` about the certificate of each visitor before it gives it a place. Connections of those it knows are
/// counted by key.
#[must_use]
pub fn classifying_acceptor(limits: PlaceLimits, classify: Arc<Judge>) -> (Acceptor, mpsc::Receiver<Accepted>) {
    acceptor_with(limits, Some(classify))
}

fn acceptor_with(limits: PlaceLimits, classify: Option<Arc<Judge>>) -> (Acceptor, mpsc::Receiver<Accepted>) {
    let (sender, receiver) = mpsc::channel(limits.connections_max.max(1));
    (Acceptor { sender, places: Places::new(limits), classify }, receiver)
}

impl Acceptor {
    /// A place among the open connections, and what the visitor is.
    pub(super) fn enter(&self, peer: SocketAddr, certificates: &[CertificateDer<'static>]) -> (Entrance, Priority) {
        let (priority, owner) = match (&self.classify, certificates.first()) {
            (None, _) => (Priority::Client, None),
            (Some(_), None) => (Priority::Stranger, None),
            (Some(classify), Some(certificate)) => match classify(certificate) {
                Priority::Stranger => (Priority::Stranger, None),
                known => (known, Spki::of_certificate(certificate).ok()),
            },
        };
        let owner = owner.map_or_else(|| Owner::of_address(peer.ip()), Owner::Key);
        (self.places.enter(Peer { priority, owner }), priority)
    }

    /// Passes a connection on. It holds a place and there are as many slots as places, so only a taker that has gone away, or has taken
    /// nothing for long, makes this fail.
    pub(super) fn pass(&self, accepted: Accepted) -> bool {
        self.sender.try_send(accepted).is_ok()
    }
}

impl std::fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Door").field("places", &self.places).finish_non_exhaustive()
    }
}

/// Most gRPC connections at once: applications and peers.
pub const GRPC_CONNECTIONS_MAX: usize = 8192;

/// Most mesh connections at once: a link per peer and group, and those that are being replaced.
pub const MESH_CONNECTIONS_MAX: usize = 1024;

/// Most frontend connections at once.
pub const FRONTEND_CONNECTIONS_MAX: usize = 1024;

/// Bounds of the door for frontends and readers of blocks.
pub const FRONTEND_PLACES: PlaceLimits = PlaceLimits {
    // They hear why they are refused, and leave.
    strangers_max: 64,
    // A frontend has one session for each group; several may share a certificate.
    per_client_max: 128,
    // A member reads blocks as well, over a few connections for each group.
    per_member_max: FRONTEND_CONNECTIONS_MAX / 4,
    ..PlaceLimits::of(FRONTEND_CONNECTIONS_MAX)
};
