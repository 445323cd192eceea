//! The connections over which this node answers its clients.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use replica_host::net::outbox::Outbox;
use service_protocol::identity::{Caller, Peer, PublicKey};
use service_protocol::message::{Status, ToClient};
use tokio_util::sync::CancellationToken;

use crate::link::frame;

/// The open connection of each client.
#[derive(Debug, Default)]
pub(super) struct Peers(Mutex<BTreeMap<Peer, Arc<Connection>>>);

/// The part of a client's connection that other tasks use to send messages to it.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) outbox: Outbox,
    /// Whether the client gets replies without asking for them.
    pub(super) is_subscribed: AtomicBool,
    /// Ends the connection when a newer one replaces it, even while it waits to write.
    pub(super) replaced: CancellationToken,
    /// The membership that the client named in its last ping.
    membership: Mutex<Option<u64>>,
}

/// A connection's entry in the table of client connections. Dropping the value removes the entry.
pub(super) struct Registration<'a> {
    peers: &'a Peers,
    peer: Peer,
    pub(super) connection: Arc<Connection>,
}

impl Peers {
    /// Registers a connection. An earlier connection of the same peer is ended, because it was lost unnoticed.
    pub(super) fn enter(&self, peer: Peer) -> Registration<'_> {
        let outbox = Outbox::new(OUTBOX_BYTES_MAX, OUTBOX_FRAMES_MAX);
        let (is_subscribed, replaced) = (true.into(), CancellationToken::new());
        let connection = Arc::new(Connection { outbox, is_subscribed, replaced, membership: Mutex::default() });
        if let Some(earlier) = self.lock().insert(peer, Arc::clone(&connection)) {
            earlier.outbox.close();
            earlier.replaced.cancel();
        }
        Registration { peers: self, peer, connection }
    }

    /// Sends a message that a client has asked for, even if the client has unsubscribed from replies.
    pub(super) fn send(&self, peer: Peer, message: &ToClient) {
        self.connection(peer).into_iter().for_each(|connection| connection.send(message));
    }

    /// Sends each client the status of the membership that the client last named.
    pub(super) fn send_statuses(&self, status: impl Fn(u64) -> Status) {
        let connections: Vec<_> = self.lock().values().cloned().collect();
        for connection in connections {
            connection.queue_status(None, &status);
            connection.outbox.wake();
        }
    }

    /// Sends a message to every connection that claims this per-connection key. Any client can claim any such key, so
    /// the message must hold no secret.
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

    /// Queues a message without waking the writer. If the outbox is full, the message is not even encoded: a client
    /// that misses a message asks again.
    pub(super) fn queue(&self, message: &ToClient) {
        if self.outbox.bytes() < OUTBOX_BYTES_MAX {
            _ = self.outbox.push_without_waking(frame(&message.encode()));
        }
    }

    /// Queues this node's status under `membership`, or else under the membership that the client named last. A lock is
    /// held meanwhile, so that an older status cannot overtake this one.
    pub(super) fn queue_status(&self, membership: Option<u64>, status: impl Fn(u64) -> Status) {
        let mut last = self.membership.lock().unwrap_or_else(PoisonError::into_inner);
        *last = membership.or(*last);
        last.iter().for_each(|membership| self.queue(&ToClient::Status(status(*membership))));
    }
}

/// Sends each message to its client at once, so that results pile up only in the connections' bounded outboxes.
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

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut peers = self.peers.lock();
        if peers.get(&self.peer).is_some_and(|connection| Arc::ptr_eq(connection, &self.connection)) {
            peers.remove(&self.peer);
        }
    }
}

/// Most bytes queued for one client. A single larger message is queued if nothing else waits.
const OUTBOX_BYTES_MAX: usize = 4 << 20;
const OUTBOX_FRAMES_MAX: usize = 16 << 10;
