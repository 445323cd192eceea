//! Remembers the newest valid config updates, so that the audit log can tell a first submission from a replay.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// The digests of the signed content of the newest valid updates, oldest first.
#[derive(Debug, Default)]
pub(super) struct Replays(Mutex<VecDeque<[u8; 32]>>);

impl Replays {
    /// Remembers this digest, and returns whether it was new.
    pub(super) fn is_first(&self, digest: [u8; 32]) -> bool {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.contains(&digest) {
            return false;
        }
        if known.len() == KNOWN_MAX {
            known.pop_front();
        }
        known.push_back(digest);
        true
    }
}

/// How many updates are remembered, in 32 KiB. No other client can push an update out, because only administrators can
/// make valid updates.
const KNOWN_MAX: usize = 1024;
