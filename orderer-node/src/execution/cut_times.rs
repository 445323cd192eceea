//! When this node cut the blocks that wait for their signatures.
//!
//! The clock is read at the cut and not at the signature, which may wait long for a token.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use block_store::certificate::time::Reading;
use blockcutter::CutBlock;

/// The readings for the newest blocks that were cut in time, by the hashes of their headers. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct CutTimes(Arc<Mutex<VecDeque<(HeaderHash, Reading)>>>);

type HeaderHash = [u8; 32];

impl CutTimes {
    /// This block was cut just now. A clock before 1970 gives no reading.
    pub(crate) fn note(&self, block: &CutBlock) {
        let Ok(now) = SystemTime::now().duration_since(UNIX_EPOCH) else { return };
        let mut times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        times.truncate(READINGS_MAX - 1);
        times.push_front((block.header_hash, Reading(u64::try_from(now.as_millis()).unwrap_or(u64::MAX))));
    }

    pub(crate) fn of(&self, block: &CutBlock) -> Option<Reading> {
        let times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        times.iter().find(|(hash, _)| *hash == block.header_hash).map(|(_, reading)| *reading)
    }
}

/// More than the blocks that are being signed and those in the queue before them.
pub(crate) const READINGS_MAX: usize = 256;
