//! A message as it came from a client.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use crate::api::allowance::Share;

/// One message of a stream.
#[derive(Debug)]
pub enum Received {
    /// All of its bytes.
    Whole(Bytes, UnderWay),
    /// The message is too long to be of use. Its bytes were discarded.
    TooLong {
        /// The length that the client announced.
        bytes: usize,
        /// The limit that it exceeds.
        bytes_max: usize,
    },
}

/// A message's share of the memory for messages under way, released on drop.
#[derive(Debug, Default)]
pub struct UnderWay {
    _share: Option<Share>,
}

impl From<Share> for UnderWay {
    fn from(share: Share) -> Self {
        Self { _share: Some(share) }
    }
}

/// Whether a channel's policy has accepted any message of a connection. Until then the connection is unauthorised.
/// Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Authorisation(Arc<AtomicBool>);

impl Authorisation {
    pub(crate) fn on_accepted(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_unauthorised(&self) -> bool {
        !self.0.load(Ordering::Relaxed)
    }
}

/// A message that came over no connection, so it takes no share.
impl From<Bytes> for Received {
    fn from(bytes: Bytes) -> Self {
        Self::Whole(bytes, UnderWay::default())
    }
}
