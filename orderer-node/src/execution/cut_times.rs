//! Records when this node cut each block that is waiting for its signature.
//!
//! The block's signature carries this time. The clock is read when the block is cut, because signing may wait a long
//! time for an HSM.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use block_store::certificate::time::Reading;
use blockcutter::CutBlock;

/// The times at which this node cut its newest blocks, by header hash. Blocks that were cut long after they were
/// ordered have no entry. Clones share the entries.
#[derive(Clone, Debug, Default)]
pub(crate) struct CutTimes(Arc<Mutex<VecDeque<(HeaderHash, Reading)>>>);

type HeaderHash = [u8; 32];

impl CutTimes {
    /// Records the current time as the cut time of `block`. A clock before 1970 gives no reading.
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

/// How many cut times are kept. Must exceed the number of blocks that are being signed or queued for signing.
pub(crate) const READINGS_MAX: usize = 256;
