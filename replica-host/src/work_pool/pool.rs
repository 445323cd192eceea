//! A pool of threads that runs the jobs of clients and of this node in a fair order.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::fair_queue::FairQueue;
use super::quotas::{Clients, JOB_BYTES_MIN};
use super::threads::WorkThreads;
use crate::tls::Spki;

/// A fixed set of threads for work that costs microseconds to milliseconds of processor time.
#[derive(Clone)]
pub struct WorkPool {
    pub(super) threads: Arc<WorkThreads>,
    quota: Arc<Semaphore>,
    fair_queue: Arc<Mutex<FairQueue<JobOwner, Job>>>,
    pub(super) clients: Arc<Clients>,
}

/// Whom a job is run for: the key of a client, or `None` for this node itself.
type JobOwner = Option<Spki>;

type Job = Box<dyn FnOnce() + Send>;

/// Why a pool could not be started.
#[derive(Debug, thiserror::Error)]
#[error("cannot start the {name} threads: {source}")]
pub struct PoolError {
    name: &'static str,
    source: io::Error,
}

impl WorkPool {
    /// Starts a pool of `threads` threads. [`Self::room`] gives out at most `jobs_max` permits at a time.
    pub fn start(name: &'static str, threads: usize, jobs_max: usize) -> Result<Self, PoolError> {
        let threads = WorkThreads::start(name, threads).map_err(|source| PoolError { name, source })?;
        let clients = Arc::new(Clients::new(threads.count()));
        let (threads, quota) = (Arc::new(threads), Arc::new(Semaphore::new(jobs_max)));
        Ok(Self { threads, quota, fair_queue: Arc::default(), clients })
    }

    /// For how long, in total, the pool was overloaded: see [`WorkThreads::time_overloaded`].
    #[must_use]
    pub fn time_overloaded(&self) -> Duration {
        self.threads.time_overloaded()
    }

    /// Waits until one more job may be in progress. Hold the permit until the job has run.
    pub async fn room(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.quota).acquire_owned().await.ok()
    }

    /// Runs a job on one of the threads. `None` if it panicked.
    pub async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        self.run_in_turn(None, JOB_BYTES_MIN as u64, job).await
    }

    pub(super) async fn run_in_turn<T: Send + 'static>(
        &self,
        owner: JobOwner,
        cost: u64,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (done, result) = oneshot::channel();
        // Ignore a failure to send the job's result: the caller may have stopped waiting for it.
        let job = Box::new(move || drop(done.send(job())));
        self.fair_queue.lock().unwrap_or_else(PoisonError::into_inner).push(owner, cost, job);
        let fair_queue = Arc::clone(&self.fair_queue);
        self.threads.spawn(move || {
            // Each job adds one such closure to the threads' queue. The closure takes whichever job is next in the fair
            // order when a thread becomes free, which need not be the one that added it.
            let next = fair_queue.lock().unwrap_or_else(PoisonError::into_inner).pop();
            if let Some(job) = next {
                job();
            }
        });
        result.await.ok()
    }
}

impl std::fmt::Debug for WorkPool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WorkPool").field("threads", &self.threads).finish_non_exhaustive()
    }
}
