//! Threads that judge what clients send: a signature costs ten to a hundred microseconds of processor time, which the threads that
//! serve sockets must not spend.
//!
//! Bounded in bytes over all streams: whoever finds no room is not read on, which is how pressure reaches the client. Long messages have a pool of
//! their own, so that nobody waits behind the seconds that some of them cost.

use std::sync::Arc;

use futures::future::BoxFuture;
use replica_host::work_pool::threads::WorkThreads;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::limits::{VALIDATION_BYTES_MAX, VALIDATION_LONG_BYTES_MAX, VALIDATION_OVERHEAD_BYTES};

/// A fixed set of threads. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct ValidationPool {
    /// Absent if the system gives no threads: envelopes are then judged where they are read.
    threads: Option<Arc<WorkThreads>>,
    room: Arc<Semaphore>,
    bytes_max: usize,
}

impl ValidationPool {
    /// Starts the threads for ordinary messages, one for each processor.
    pub(crate) fn start() -> Self {
        Self::start_with("admission", processors(), VALIDATION_BYTES_MAX)
    }

    /// Starts those for long ones, which leave half of the processors to the others.
    pub(crate) fn start_for_long() -> Self {
        Self::start_with("admission-long", processors().div_ceil(2), VALIDATION_LONG_BYTES_MAX)
    }

    fn start_with(name: &'static str, count: usize, bytes_max: usize) -> Self {
        let threads = WorkThreads::start(name, count)
            .inspect_err(|error| tracing::error!("no threads to judge envelopes, which will be slow: {error}"))
            .ok()
            .map(Arc::new);
        Self { threads, room: Arc::new(Semaphore::new(bytes_max)), bytes_max }
    }

    /// The room that so many bytes take, if nobody waits for it.
    pub(crate) fn try_acquire(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.room.clone().try_acquire_many_owned(self.cost(bytes)).ok()
    }

    /// Waits for the room that so many bytes take. `None` never comes: nobody closes the pool. Not to be held by who then waits for a client: the
    /// room may be granted while nobody looks.
    pub(crate) async fn acquire(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.room.clone().acquire_many_owned(self.cost(bytes)).await.ok()
    }

    /// What a message of so many bytes takes of the room. One above the whole bound takes all of it.
    fn cost(&self, bytes: usize) -> u32 {
        const { assert!(VALIDATION_BYTES_MAX < VALIDATION_LONG_BYTES_MAX && VALIDATION_LONG_BYTES_MAX <= u32::MAX as usize) };
        bytes.saturating_add(VALIDATION_OVERHEAD_BYTES).min(self.bytes_max) as u32
    }

    /// How many threads there are: none if the system gave none.
    pub(crate) fn threads(&self) -> usize {
        self.threads.as_ref().map_or(0, |threads| threads.count())
    }

    /// Has a job done by one of them, or does it here if there is none.
    pub(crate) fn spawn(&self, job: impl FnOnce() + Send + 'static) {
        match &self.threads {
            Some(threads) => threads.spawn(job),
            None => job(),
        }
    }

    /// Runs a job, and gives the room back when it is done. `None` if it panicked. The job runs whether or not anybody
    /// waits for it.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        room: OwnedSemaphorePermit,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<'static, Option<T>> {
        let (done, result) = oneshot::channel();
        self.spawn(move || {
            let _room = room;
            // A client that has gone does not want to know.
            let _ = done.send(job());
        });
        Box::pin(async move { result.await.ok() })
    }
}

fn processors() -> usize {
    std::thread::available_parallelism().map_or(2, std::num::NonZero::get)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    async fn room(pool: &ValidationPool, bytes: usize) -> OwnedSemaphorePermit {
        pool.acquire(bytes).await.unwrap()
    }

    #[tokio::test]
    async fn room_comes_back_when_a_job_is_done_also_by_a_panic() {
        let pool = ValidationPool::start();
        assert_eq!(pool.run(room(&pool, usize::MAX).await, || 7).await, Some(7));
        assert_eq!(pool.run(room(&pool, usize::MAX).await, || -> u8 { panic!("a bug") }).await, None);
        drop(room(&pool, usize::MAX).await);
    }
}
