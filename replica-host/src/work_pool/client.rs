//! The share of a pool that one client may use. A client is the owner of a certificate, with all its frontends and
//! sessions.
//!
//! A client that sends faster than it is verified delays only itself: its pending work is bounded in bytes, and so is
//! that of all clients together. Large frames wait for a permit before their bytes are read.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use mod_smart::{FrontendId, GroupId};
use tokio::io::AsyncRead;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::WorkPool;
use crate::net::framing::{FRAME_BYTES_MAX, Frame, FrameError, FrameReader};
use crate::tls::Spki;

/// The shares of a pool's active clients, and the bounds for all of them together.
#[derive(Debug)]
pub(super) struct Clients {
    shares: Mutex<BTreeMap<Spki, Weak<Share>>>,
    /// Bytes that all clients together may have in flight.
    quota: Arc<Semaphore>,
    /// The permits for running large jobs. There are fewer than threads, unless there is only one, so that small jobs
    /// are not held up.
    large: Arc<Semaphore>,
    /// The permits for holding a large frame in memory, which all clients that are not members share.
    large_frames: Arc<Semaphore>,
}

/// One client's share of the pool: its quotas and its frontends' sessions.
#[derive(Debug)]
struct Share {
    quota: Arc<Semaphore>,
    large_frames: Arc<Semaphore>,
    /// The permits for the threads that may verify this member's consensus messages at once, in all groups together.
    threads: Arc<Semaphore>,
    sessions: Mutex<BTreeMap<(GroupId, FrontendId), Arc<CancellationToken>>>,
}

/// One client's handle to a [`WorkPool`], through which it reads frames and runs jobs within its quotas.
#[derive(Clone, Debug)]
pub struct ClientWork {
    pool: WorkPool,
    owner: Spki,
    share: Arc<Share>,
    /// The permits for large frames that all non-members share. `None` for a member.
    common_frames: Option<Arc<Semaphore>>,
}

/// One job's share of its client's byte quota and of the quota of all clients. Keep it until the job's result has been
/// handed on.
#[derive(Debug)]
pub struct ClientRoom {
    pool: WorkPool,
    owner: Spki,
    bytes: usize,
    _of_client: OwnedSemaphorePermit,
    _of_all: OwnedSemaphorePermit,
    /// Keeps the client's share alive. A job can outlast its session, and the client's next session would otherwise get
    /// a new quota.
    _share: Arc<Share>,
}

/// The registration of a frontend's current session. It tells the session when a later one of the same frontend has
/// replaced it.
#[derive(Debug)]
pub struct Seat {
    share: Arc<Share>,
    frontend: (GroupId, FrontendId),
    taken: Arc<CancellationToken>,
}

/// A frame that was read, or `None` at the end of the connection, and for a large frame the permits to hold it in
/// memory. Keep the permits until the pool has capacity for the frame.
pub type ReadFrame = (Option<Frame>, Option<Vec<OwnedSemaphorePermit>>);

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

    fn share(&self, owner: &Spki, threads: usize) -> Arc<Share> {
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

impl ClientWork {
    pub(super) fn new(pool: WorkPool, owner: Spki) -> Self {
        let share = pool.clients.share(&owner, pool.threads.count());
        let common_frames = Some(Arc::clone(&pool.clients.large_frames));
        Self { pool, owner, share, common_frames }
    }

    /// Marks the client as a member of the group. Members are few, so their large frames do not wait for those of
    /// others.
    #[must_use]
    pub fn of_member(self) -> Self {
        Self { common_frames: None, ..self }
    }

    /// Waits until this client may have one more job of `bytes` bytes in progress.
    pub async fn room(&self, bytes: usize) -> Option<ClientRoom> {
        let charge = bytes.max(JOB_BYTES_MIN);
        let wait_for = async |quota: &Arc<Semaphore>, bytes_max: usize| {
            Arc::clone(quota).acquire_many_owned(charge.min(bytes_max) as u32).await.ok()
        };
        // Take the client's own quota first, so that a client at its bound holds nothing of the shared quota.
        let of_client = wait_for(&self.share.quota, CLIENT_BYTES_MAX).await?;
        let of_all = wait_for(&self.pool.clients.quota, CLIENTS_BYTES_MAX).await?;
        let (pool, owner, share) = (self.pool.clone(), self.owner.clone(), Arc::clone(&self.share));
        Some(ClientRoom { pool, owner, bytes, _of_client: of_client, _of_all: of_all, _share: share })
    }

    /// Runs `job`, the verification of one of this member's messages, in the pool. `None` if the job panicked. The
    /// caller must bound the bytes that wait.
    ///
    /// A job can take seconds and cannot be interrupted, so one member's jobs never take the last thread.
    pub(crate) async fn check_message<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let thread = match Arc::clone(&self.share.threads).try_acquire_owned() {
            Ok(thread) => thread,
            Err(_) => {
                let _late = self.pool.threads.hold_back();
                Arc::clone(&self.share.threads).acquire_owned().await.ok()?
            }
        };
        let holding = move || {
            let _thread = thread;
            job()
        };
        self.pool.run(holding).await
    }

    /// Reads the next frame of a session. A large frame first waits for a permit, so a client has only a few in memory,
    /// however many sessions it has.
    ///
    /// # Errors
    /// [`FrameReader::read_frame`] fails, or a large frame stalls.
    pub async fn read_frame<R: AsyncRead + Unpin>(&self, reader: &mut FrameReader<R>) -> Result<ReadFrame, FrameError> {
        reader.allow(SMALL_BYTES_MAX);
        match reader.read_frame().await {
            Err(FrameError::TooLong { .. }) => {}
            read => return Ok((read?, None)),
        }
        // Take the client's own permit first, so that a client at its bound holds none of the shared permits.
        let mut turn = Vec::new();
        for turns in std::iter::once(&self.share.large_frames).chain(&self.common_frames) {
            turn.extend(Arc::clone(turns).acquire_owned().await);
        }
        reader.allow(FRAME_BYTES_MAX);
        Ok((read_unless_stalled(reader, STALLED_MAX).await?, Some(turn)))
    }

    /// Registers a new session of a frontend, and ends any earlier one, whose connection was lost unnoticed.
    #[must_use]
    pub fn sit(&self, group: GroupId, frontend: FrontendId) -> Seat {
        let taken = Arc::new(CancellationToken::new());
        if let Some(earlier) = lock(&self.share.sessions).insert((group, frontend), Arc::clone(&taken)) {
            earlier.cancel();
        }
        Seat { share: Arc::clone(&self.share), frontend: (group, frontend), taken }
    }
}

impl ClientRoom {
    /// Runs the job when it is this client's turn. `None` if it panicked.
    pub async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let _turn = if self.bytes > SMALL_BYTES_MAX {
            Some(Arc::clone(&self.pool.clients.large).acquire_owned().await.ok()?)
        } else {
            None
        };
        let cost = self.bytes.max(JOB_BYTES_MIN) as u64;
        self.pool.run_in_turn(Some(self.owner.clone()), cost, job).await
    }
}

impl Seat {
    /// Waits until a later session of the same frontend has come.
    pub async fn taken(&self) {
        self.taken.cancelled().await;
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut sessions = lock(&self.share.sessions);
        if sessions.get(&self.frontend).is_some_and(|registered| Arc::ptr_eq(registered, &self.taken)) {
            sessions.remove(&self.frontend);
        }
    }
}

/// Reads a frame unless it stalls, so that a connection that was lost unnoticed does not keep a permit for ever.
pub(super) async fn read_unless_stalled<R: AsyncRead + Unpin>(
    reader: &mut FrameReader<R>,
    stall_timeout: Duration,
) -> Result<Option<Frame>, FrameError> {
    loop {
        let before = reader.arrived_bytes();
        if let Ok(read) = timeout(stall_timeout, reader.read_frame()).await {
            return read;
        }
        if reader.arrived_bytes() < before + FRAME_STEP_BYTES {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the rest of a large frame does not come").into());
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Bytes that one client may have in flight; a larger job is taken alone. A correct frontend has sixteen requests of 1
/// MiB in flight.
pub const CLIENT_BYTES_MAX: usize = 32 << 20;

/// The most bytes that all clients together may have in a pool: two of the largest frames, and capacity for other jobs
/// beside them.
pub const CLIENTS_BYTES_MAX: usize = 256 << 20;

/// Frames and jobs above this size count as large. A large frame from a correct sender holds a single item, because
/// request batches end at 1 MiB.
pub const SMALL_BYTES_MAX: usize = 2 << 20;

/// The most frames above [`SMALL_BYTES_MAX`] that one client may have in memory, partly read or waiting for capacity in
/// the pool.
pub const LARGE_FRAMES_MAX: usize = 2;

/// Large frames that all non-members together may have in memory. They share a bound because an authority can issue any
/// number of certificates.
pub(super) const COMMON_LARGE_FRAMES_MAX: usize = 8;

/// A large frame is making progress if this many of its bytes arrive within `STALLED_MAX`.
const FRAME_STEP_BYTES: usize = 256 << 10;

/// The least that a job counts towards the byte quotas, so that the number of jobs is bounded as well.
pub(super) const JOB_BYTES_MIN: usize = 64 << 10;

/// A large frame that makes no progress for this long is given up.
const STALLED_MAX: Duration = Duration::from_secs(15);

const _: () = assert!(CLIENTS_BYTES_MAX > 2 * FRAME_BYTES_MAX);
