//! A message as it came from a client.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;

use crate::api::shared_quota::Share;

/// One gRPC message that a client has sent on a stream.
#[derive(Debug)]
pub enum Received {
    /// The complete message, with its share of the memory quota.
    Whole(Bytes, InFlightShare),
    /// The message is longer than its service accepts. Its bytes were discarded.
    TooLong {
        /// The length that the client announced.
        bytes: usize,
        /// The limit that the message exceeds, in bytes.
        bytes_max: usize,
    },
}

/// A client message's share of the memory quota for messages that are not validated yet. It is released on drop.
#[derive(Debug, Default)]
pub struct InFlightShare {
    _share: Option<Share>,
}

impl From<Share> for InFlightShare {
    fn from(share: Share) -> Self {
        Self { _share: Some(share) }
    }
}

/// Whether a channel's policy has accepted any message of a client connection. Until then the connection counts as
/// unauthorised, and may be evicted to make room for others. Clones share the flag.
#[derive(Clone, Debug)]
pub(crate) struct Authorisation {
    is_accepted: Arc<AtomicBool>,
    connection: u64,
}

/// The state of a new client connection: unauthorised, and with the next unused connection number.
impl Default for Authorisation {
    fn default() -> Self {
        static CONNECTIONS: AtomicU64 = AtomicU64::new(0);
        Self { is_accepted: Arc::default(), connection: CONNECTIONS.fetch_add(1, Ordering::Relaxed) }
    }
}

impl Authorisation {
    /// The number that identifies the client connection within this process.
    pub(crate) const fn connection(&self) -> u64 {
        self.connection
    }

    pub(crate) fn on_accepted(&self) {
        self.is_accepted.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_unauthorised(&self) -> bool {
        !self.is_accepted.load(Ordering::Relaxed)
    }
}

/// Wraps a message that did not come over a connection. It takes no share of the memory quota.
impl From<Bytes> for Received {
    fn from(bytes: Bytes) -> Self {
        Self::Whole(bytes, InFlightShare::default())
    }
}
