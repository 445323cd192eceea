//! The way back to the clients that are connected to this node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use replica_host::net::outbox::Outbox;
use service_protocol::identity::{Caller, Peer, PublicKey};
use service_protocol::message::ToClient;

use crate::link::frame;

/// The outbox of each connection.
#[derive(Debug, Default)]
pub(super) struct Peers(Mutex<BTreeMap<Peer, Arc<Outbox>>>);

/// A connection's place among the peers, which it leaves when this is dropped.
pub(super) struct Place<'a> {
    peers: &'a Peers,
    peer: Peer,
    pub(super) outbox: Arc<Outbox>,
}

impl Peers {
    /// An earlier connection of the same peer ends: it was lost unnoticed.
    pub(super) fn enter(&self, peer: Peer) -> Place<'_> {
        let outbox = Arc::new(Outbox::new(OUTBOX_BYTES_MAX, OUTBOX_FRAMES_MAX));
        if let Some(earlier) = self.lock().insert(peer, Arc::clone(&outbox)) {
            earlier.close();
        }
        Place { peers: self, peer, outbox }
    }

    /// A client that misses a message asks again. One that does not read gets nothing encoded.
    fn send(&self, peer: Peer, message: &ToClient) {
        let outbox = self.lock().get(&peer).cloned().filter(|outbox| outbox.bytes() < OUTBOX_BYTES_MAX);
        outbox.into_iter().for_each(|outbox| _ = outbox.push(frame(&message.encode())));
    }

    /// Sends what is no secret to whoever names this caller.
    pub(super) fn send_to_caller(&self, caller: Caller, message: &ToClient) {
        let [first, last] = [0, u8::MAX].map(|byte| Peer { caller, client: PublicKey([byte; 32]) });
        self.lock().range(first..=last).for_each(|(_, outbox)| _ = outbox.push(frame(&message.encode())));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Peer, Arc<Outbox>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends each message at once, so that only the bounded outboxes hold results.
impl Extend<(Peer, ToClient)> for &Peers {
    fn extend<I: IntoIterator<Item = (Peer, ToClient)>>(&mut self, messages: I) {
        messages.into_iter().for_each(|(peer, message)| self.send(peer, &message));
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut peers = self.peers.lock();
        if peers.get(&self.peer).is_some_and(|outbox| Arc::ptr_eq(outbox, &self.outbox)) {
            peers.remove(&self.peer);
        }
    }
}

/// One larger message is queued if nothing else waits.
const OUTBOX_BYTES_MAX: usize = 4 << 20;
const OUTBOX_FRAMES_MAX: usize = 16 << 10;
