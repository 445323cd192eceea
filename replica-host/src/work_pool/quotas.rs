//! The quotas of a pool: those of each client, and those that all clients share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use mod_smart::{FrontendId, GroupId};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::net::framing::FRAME_BYTES_MAX;
use crate::tls::Spki;

/// The shares of a pool's active clients, and the bounds for all of them together.
#[derive(Debug)]
pub(super) struct Clients {
    shares: Mutex<BTreeMap<Spki, Weak<Share>>>,
    /// Bytes that all clients together may have in flight.
    pub(super) quota: Arc<Semaphore>,
    /// The permits for running large jobs. There are fewer than threads, unless there is only one, so that small jobs
    /// are not held up.
    pub(super) large: Arc<Semaphore>,
    /// The permits for holding a large frame in memory, which all clients that are not members share.
    pub(super) large_frames: Arc<Semaphore>,
}

/// One client's share of the pool: its quotas and its frontends' sessions.
#[derive(Debug)]
pub(super) struct Share {
    pub(super) quota: Arc<Semaphore>,
    pub(super) large_frames: Arc<Semaphore>,
    /// The permits for the threads that may verify this member's consensus messages at once, in all groups together.
    pub(super) threads: Arc<Semaphore>,
    pub(super) sessions: Mutex<BTreeMap<(GroupId, FrontendId), Arc<CancellationToken>>>,
}

impl Clients {
    /// The bounds for a pool with `threads` threads.
    pub(super) fn new(threads: usize) -> Self {
        Self {
            shares: Mutex::default(),
            quota: Arc::new(Semaphore::new(CLIENTS_BYTES_MAX)),
            large: Arc::new(Semaphore::new(threads.saturating_sub(1).max(1))),
            large_frames: Arc::new(Semaphore::new(COMMON_LARGE_FRAMES_MAX)),
        }
    }

    pub(super) fn share(&self, owner: &Spki, threads: usize) -> Arc<Share> {
        let mut shares = lock(&self.shares);
        if let Some(share) = shares.get(owner).and_then(Weak::upgrade) {
            return share;
        }
        shares.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(Share {
            quota: Arc::new(Semaphore::new(CLIENT_BYTES_MAX)),
            large_frames: Arc::new(Semaphore::new(LARGE_FRAMES_MAX)),
            threads: Arc::new(Semaphore::new(threads.saturating_sub(1).max(1))),
            sessions: Mutex::default(),
        });
        shares.insert(owner.clone(), Arc::downgrade(&share));
        share
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Bytes that one client may have in flight; a larger job is taken alone. A correct frontend has sixteen requests of 1
/// MiB in flight.
pub const CLIENT_BYTES_MAX: usize = 32 << 20;

/// The most bytes that all clients together may have in a pool: two of the largest frames, and capacity for other jobs
/// beside them.
pub const CLIENTS_BYTES_MAX: usize = 256 << 20;

/// The most frames above [`super::SMALL_BYTES_MAX`] that one client may have in memory, partly read or waiting for
/// capacity in the pool.
pub const LARGE_FRAMES_MAX: usize = 2;

/// Large frames that all non-members together may have in memory. They share a bound because an authority can issue any
/// number of certificates.
pub(super) const COMMON_LARGE_FRAMES_MAX: usize = 8;

/// The least that a job counts towards the byte quotas, so that the number of jobs is bounded as well.
pub(super) const JOB_BYTES_MIN: usize = 64 << 10;

const _: () = assert!(CLIENTS_BYTES_MAX > 2 * FRAME_BYTES_MAX);
