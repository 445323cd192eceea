//! Bounds the bytes that one stream has handed to its connection but that are not written yet.
//!
//! Each block is handed over as bytes that signal when they are dropped, which the connection does after writing them.
//! The stream takes no further block until enough is written. So a client that does not read costs one block or a few
//! small ones, whatever HTTP/2 flow-control windows it has granted. When all streams together hold too much, such a
//! client costs only one piece of a block.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use block_store::ledger::StoredBlock;
use bytes::Bytes;
use tokio::sync::Notify;

use crate::channels::traffic::Counters;
use crate::limits::DELIVER_BYTES_IN_FLIGHT;

#[derive(Debug)]
pub(super) struct InFlight {
    bytes: AtomicUsize,
    written: Notify,
    /// The process's counters, which sum the unwritten bytes of all streams.
    counters: Arc<Counters>,
}

impl InFlight {
    pub fn new(counters: Arc<Counters>) -> Self {
        Self { bytes: AtomicUsize::new(0), written: Notify::new(), counters }
    }

    /// Counts the bytes of `message` as not yet written to the client, until the last copy of the result is dropped.
    /// Keeps `block` alive until then, so that other streams find it in the ledger's cache.
    pub fn track(self: &Arc<Self>, message: Bytes, block: Option<Arc<StoredBlock>>) -> Bytes {
        self.bytes.fetch_add(message.len(), Ordering::AcqRel);
        self.counters.on_deliver_bytes_queued(message.len());
        Bytes::from_owner(Tracked { message, in_flight: Arc::clone(self), _block: block })
    }

    /// Waits until so few of the stream's bytes are unwritten that it may take the next block.
    pub async fn wait_for_capacity(&self) {
        while self.bytes.load(Ordering::Acquire) >= DELIVER_BYTES_IN_FLIGHT {
            // No wake-up is lost: `Notify` keeps a notification that comes between the check and the wait.
            self.written.notified().await;
        }
    }
}

struct Tracked {
    message: Bytes,
    in_flight: Arc<InFlight>,
    _block: Option<Arc<StoredBlock>>,
}

impl AsRef<[u8]> for Tracked {
    fn as_ref(&self) -> &[u8] {
        &self.message
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        self.in_flight.bytes.fetch_sub(self.message.len(), Ordering::AcqRel);
        self.in_flight.counters.on_deliver_bytes_released(self.message.len());
        self.in_flight.written.notify_one();
    }
}
