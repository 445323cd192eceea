//! The threads that validate client messages.
//!
//! A signature costs ten to a hundred microseconds, which the threads that serve sockets must not spend.
//!
//! The pool is bounded in bytes over all streams. A stream that finds no capacity is not read, which gives
//! backpressure. Long messages have their own pool, because some of them take seconds.

use std::sync::Arc;

use futures::future::BoxFuture;
use replica_host::work_pool::threads::WorkThreads;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::limits::{VALIDATION_BYTES_MAX, VALIDATION_LONG_BYTES_MAX, VALIDATION_OVERHEAD_BYTES};

/// A fixed set of validation threads, with a quota in bytes for the messages that they work on. Clones share both.
#[derive(Clone, Debug)]
pub(crate) struct ValidationPool {
    /// The validation threads. `None` if the system could not start any: each envelope is then validated by the task
    /// that reads it from its client.
    threads: Option<Arc<WorkThreads>>,
    quota: Arc<Semaphore>,
    bytes_max: usize,
}

impl ValidationPool {
    /// Starts the threads for ordinary messages, one for each processor.
    pub(crate) fn start() -> Self {
        Self::start_with("admission", processors(), VALIDATION_BYTES_MAX)
    }

    /// Starts the threads for long messages, which leave half of the processors free.
    pub(crate) fn start_for_long() -> Self {
        Self::start_with("admission-long", processors().div_ceil(2), VALIDATION_LONG_BYTES_MAX)
    }

    /// Starts the threads for config updates, which may wait for an HSM's signature.
    pub(crate) fn start_for_updates() -> Self {
        Self::start_with("admission-update", processors().div_ceil(2), VALIDATION_BYTES_MAX)
    }

    fn start_with(name: &'static str, count: usize, bytes_max: usize) -> Self {
        let threads = WorkThreads::start(name, count)
            .inspect_err(|error| tracing::error!("no threads to judge envelopes, which will be slow: {error}"))
            .ok()
            .map(Arc::new);
        Self { threads, quota: Arc::new(Semaphore::new(bytes_max)), bytes_max }
    }

    /// Reserves the pool's byte quota for a message of this size. `None` if too little is free now.
    pub(crate) fn try_acquire(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.quota.clone().try_acquire_many_owned(self.cost(bytes)).ok()
    }

    /// Waits until the pool's byte quota has room for a message of this size, and reserves it. Never returns `None`,
    /// since the semaphore is never closed. Do not keep this future while waiting for a client: it may be granted quota
    /// while it is not polled, which other clients would then lack.
    pub(crate) async fn acquire(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.quota.clone().acquire_many_owned(self.cost(bytes)).await.ok()
    }

    /// How much of the pool's byte quota a message of this size takes. A message larger than the whole quota takes all
    /// of it.
    fn cost(&self, bytes: usize) -> u32 {
        const { assert!(VALIDATION_BYTES_MAX < VALIDATION_LONG_BYTES_MAX && VALIDATION_LONG_BYTES_MAX <= u32::MAX as usize) };
        bytes.saturating_add(VALIDATION_OVERHEAD_BYTES).min(self.bytes_max) as u32
    }

    /// The number of threads: 0 if the system could not start any.
    pub(crate) fn threads(&self) -> usize {
        self.threads.as_ref().map_or(0, |threads| threads.count())
    }

    /// Runs a job on the pool, or inline if the pool has no threads.
    pub(crate) fn spawn(&self, job: impl FnOnce() + Send + 'static) {
        match &self.threads {
            Some(threads) => threads.spawn(job),
            None => job(),
        }
    }

    /// Runs a job on the pool, and releases `permit`, its share of the byte quota, when the job is done. The future
    /// gives `None` if the job panicked. The job runs even if the future is dropped.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        permit: OwnedSemaphorePermit,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<'static, Option<T>> {
        let (done, result) = oneshot::channel();
        self.spawn(move || {
            let _permit = permit;
            // Sending the result fails only if the client has disconnected, and then nobody needs it.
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

    async fn acquire(pool: &ValidationPool, bytes: usize) -> OwnedSemaphorePermit {
        pool.acquire(bytes).await.unwrap()
    }

    #[tokio::test]
    async fn quota_comes_back_when_a_job_is_done_also_by_a_panic() {
        let pool = ValidationPool::start();
        assert_eq!(pool.run(acquire(&pool, usize::MAX).await, || 7).await, Some(7));
        assert_eq!(pool.run(acquire(&pool, usize::MAX).await, || -> u8 { panic!("a bug") }).await, None);
        drop(acquire(&pool, usize::MAX).await);
    }
}
