//! The way back to the clients that are connected to this node.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use replica_host::net::outbox::Outbox;
use service_protocol::identity::{Caller, Peer, PublicKey};
use service_protocol::message::{Status, ToClient};
use tokio_util::sync::CancellationToken;

use crate::link::frame;

/// The connection of each peer.
#[derive(Debug, Default)]
pub(super) struct Peers(Mutex<BTreeMap<Peer, Arc<Connection>>>);

/// What other tasks need of a connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) outbox: Outbox,
    /// Whether it gets replies without asking for them.
    pub(super) is_subscribed: AtomicBool,
    /// Ends it even while it waits to write.
    pub(super) replaced: CancellationToken,
    /// The membership of its last ping.
    membership: Mutex<Option<u64>>,
}

/// A connection's place among the peers, which it leaves when this is dropped.
pub(super) struct Place<'a> {
    peers: &'a Peers,
    peer: Peer,
    pub(super) connection: Arc<Connection>,
}

impl Peers {
    /// An earlier connection of the same peer ends: it was lost unnoticed.
    pub(super) fn enter(&self, peer: Peer) -> Place<'_> {
        let outbox = Outbox::new(OUTBOX_BYTES_MAX, OUTBOX_FRAMES_MAX);
        let (is_subscribed, replaced) = (true.into(), CancellationToken::new());
        let connection = Arc::new(Connection { outbox, is_subscribed, replaced, membership: Mutex::default() });
        if let Some(earlier) = self.lock().insert(peer, Arc::clone(&connection)) {
            earlier.outbox.close();
            earlier.replaced.cancel();
        }
        Place { peers: self, peer, connection }
    }

    /// Sends a message that was asked for.
    pub(super) fn send(&self, peer: Peer, message: &ToClient) {
        self.connection(peer).into_iter().for_each(|connection| connection.send(message));
    }

    /// Tells each client of the membership that it goes by.
    pub(super) fn send_statuses(&self, status: impl Fn(u64) -> Status) {
        let connections: Vec<_> = self.lock().values().cloned().collect();
        for connection in connections {
            connection.queue_status(None, &status);
            connection.outbox.wake();
        }
    }

    /// Sends what is no secret to whoever names this caller.
    pub(super) fn send_to_caller(&self, caller: Caller, message: &ToClient) {
        let [first, last] = [0, u8::MAX].map(|byte| Peer { caller, client: PublicKey([byte; 32]) });
        self.lock().range(first..=last).for_each(|(_, connection)| connection.send(message));
    }

    pub(super) fn has(&self, peer: Peer) -> bool {
        self.lock().contains_key(&peer)
    }

    fn connection(&self, peer: Peer) -> Option<Arc<Connection>> {
        self.lock().get(&peer).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Peer, Arc<Connection>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connection {
    fn send(&self, message: &ToClient) {
        self.queue(message);
        self.outbox.wake();
    }

    /// Does not wake the writer. A client that misses a message asks again. One that does not read gets nothing encoded.
    pub(super) fn queue(&self, message: &ToClient) {
        if self.outbox.bytes() < OUTBOX_BYTES_MAX {
            _ = self.outbox.push_without_waking(frame(&message.encode()));
        }
    }

    /// Queues the status of this membership, or else of the last one. The lock keeps an older status from passing it.
    pub(super) fn queue_status(&self, membership: Option<u64>, status: impl Fn(u64) -> Status) {
        let mut last = self.membership.lock().unwrap_or_else(PoisonError::into_inner);
        *last = membership.or(*last);
        last.iter().for_each(|membership| self.queue(&ToClient::Status(status(*membership))));
    }
}

/// Sends each message at once, so that only the bounded outboxes hold results.
impl Extend<(Peer, ToClient)> for &Peers {
    fn extend<I: IntoIterator<Item = (Peer, ToClient)>>(&mut self, messages: I) {
        for (peer, message) in messages {
            let is_wanted = |connection: &Arc<Connection>| {
                !matches!(message, ToClient::Reply { .. }) || connection.is_subscribed.load(Ordering::Relaxed)
            };
            self.connection(peer).filter(is_wanted).into_iter().for_each(|connection| connection.send(&message));
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut peers = self.peers.lock();
        if peers.get(&self.peer).is_some_and(|connection| Arc::ptr_eq(connection, &self.connection)) {
            peers.remove(&self.peer);
        }
    }
}

/// One larger message is queued if nothing else waits.
const OUTBOX_BYTES_MAX: usize = 4 << 20;
const OUTBOX_FRAMES_MAX: usize = 16 << 10;
