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
    /// It is longer than any that could be taken. Its bytes were passed over.
    TooLong {
        /// Its length.
        bytes: usize,
        /// The greatest length.
        bytes_max: usize,
    },
}

/// What a message takes of the room for messages under way, until this is dropped.
#[derive(Debug, Default)]
pub struct UnderWay {
    _share: Option<Share>,
}

impl From<Share> for UnderWay {
    fn from(share: Share) -> Self {
        Self { _share: Some(share) }
    }
}

/// Whether a channel's policy has accepted any message of a connection. Until then its client is a stranger. Clones share it.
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

/// A message that has not come over a connection, so nobody bounds it here.
impl From<Bytes> for Received {
    fn from(bytes: Bytes) -> Self {
        Self::Whole(bytes, UnderWay::default())
    }
}
