//! Bounds the requests of one sender that wait for a state which this replica has not reached.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One sender's byte quota for requests that cannot be validated until this replica has executed more decisions.
#[derive(Clone, Debug)]
pub struct WaitingRoom(Arc<Semaphore>);

impl Default for WaitingRoom {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(WAITING_BYTES_MAX)))
    }
}

impl WaitingRoom {
    /// Reserves `bytes` if they fit. A message larger than the whole budget reserves all of it.
    #[must_use]
    pub fn enter(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let share = u32::try_from(bytes.clamp(1, WAITING_BYTES_MAX)).unwrap_or(u32::MAX);
        Arc::clone(&self.0).try_acquire_many_owned(share).ok()
    }
}

/// The most bytes of one sender's requests that may wait for this replica to reach a later state. Further ones are
/// dropped, and a correct sender repeats them.
const WAITING_BYTES_MAX: usize = 16 << 20;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_has_only_so_much_space_in_the_queue() {
        let queue = WaitingRoom::default();
        let all = queue.enter(usize::MAX).unwrap();
        assert!(queue.enter(1).is_none());
        drop(all);
        let half = queue.enter(WAITING_BYTES_MAX / 2).unwrap();
        assert!(queue.enter(WAITING_BYTES_MAX).is_none());
        assert!(queue.enter(WAITING_BYTES_MAX / 2).is_some());
        drop(half);
    }
}
