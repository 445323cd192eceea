//! The share of a pool that one client may use. A client is the owner of a certificate, with all its frontends and
//! sessions.
//!
//! A client that sends faster than it is verified delays only itself: its pending work is bounded in bytes, and so is
//! that of all clients together. Large frames wait for a permit before their bytes are read.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use mod_smart::{FrontendId, GroupId};
use tokio::io::AsyncRead;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::pool::WorkPool;
use super::quotas::{CLIENT_BYTES_MAX, CLIENTS_BYTES_MAX, JOB_BYTES_MIN, Share, lock};
use crate::net::framing::{FRAME_BYTES_MAX, Frame, FrameError, FrameReader};
use crate::tls::Spki;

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
pub struct RegisteredSession {
    share: Arc<Share>,
    frontend: (GroupId, FrontendId),
    taken: Arc<CancellationToken>,
}

/// A frame that was read, or `None` at the end of the connection, and for a large frame the permits to hold it in
/// memory. Keep the permits until the pool has capacity for the frame.
pub type ReadFrame = (Option<Frame>, Option<Vec<OwnedSemaphorePermit>>);

impl WorkPool {
    /// The share of the pool for the client that owns this key.
    #[must_use]
    pub fn client(&self, owner: Spki) -> ClientWork {
        ClientWork::new(self.clone(), owner)
    }
}

impl ClientWork {
    fn new(pool: WorkPool, owner: Spki) -> Self {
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
    pub fn register_session(&self, group: GroupId, frontend: FrontendId) -> RegisteredSession {
        let taken = Arc::new(CancellationToken::new());
        if let Some(earlier) = lock(&self.share.sessions).insert((group, frontend), Arc::clone(&taken)) {
            earlier.cancel();
        }
        RegisteredSession { share: Arc::clone(&self.share), frontend: (group, frontend), taken }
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

impl RegisteredSession {
    /// Waits until a later session of the same frontend has come.
    pub async fn taken(&self) {
        self.taken.cancelled().await;
    }
}

impl Drop for RegisteredSession {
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

/// Frames and jobs above this size count as large. A large frame from a correct sender holds a single item, because
/// request batches end at 1 MiB.
pub const SMALL_BYTES_MAX: usize = 2 << 20;

/// A large frame is making progress if this many of its bytes arrive within `STALLED_MAX`.
const FRAME_STEP_BYTES: usize = 256 << 10;

/// A large frame that makes no progress for this long is given up.
const STALLED_MAX: Duration = Duration::from_secs(15);
