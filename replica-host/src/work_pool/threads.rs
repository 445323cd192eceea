//! Threads for work that costs processor time: microseconds to milliseconds a job, which the threads that serve sockets
//! must not spend.
//!
//! A thread without work sleeps at once and wakes no other. General pools spin for work before they sleep; with jobs of
//! fifty microseconds that came one at a time, that was a tenth of a node's processor time.
//!
//! The queue is as long as its users let it become: each of them counts jobs or bytes before it hands a job over.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::log::pace::paced;

/// A fixed set of threads. They end once this is dropped and the queued jobs are done.
#[derive(Debug)]
pub struct WorkThreads {
    shared: Arc<Shared>,
    count: usize,
}

type Job = Box<dyn FnOnce() + Send>;

#[derive(Debug)]
struct Shared {
    name: &'static str,
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    /// The queued jobs, each with the time at which it came.
    jobs: VecDeque<(Instant, Job)>,
    /// Since when each job that waits outside the queue ([`HeldBack`]) has waited, the oldest first.
    held_back: VecDeque<Instant>,
    overload: OverloadTime,
    sleeping: usize,
    is_closed: bool,
}

impl Queue {
    fn waits_since(&self) -> Option<Instant> {
        self.jobs.front().map(|(since, _)| *since).into_iter().chain(self.held_back.front().copied()).min()
    }

    /// Adds the time for which the oldest waiting job has been overdue to the pool's total time of overload. Call it
    /// before a job stops waiting.
    fn count_overload(&mut self) {
        if let Some(since) = self.waits_since() {
            self.overload.on_taken(since, Instant::now());
        }
    }
}

/// A guard for a job that waits outside the queue, because its member already uses all the threads that it may. Its
/// wait counts towards the pool's overload like that of a queued job.
pub(super) struct HeldBack<'a>(&'a Shared, Instant);

impl Drop for HeldBack<'_> {
    fn drop(&mut self) {
        let mut queue = self.0.lock();
        queue.count_overload();
        if let Ok(place) = queue.held_back.binary_search(&self.1) {
            queue.held_back.remove(place);
        }
    }
}

impl WorkThreads {
    /// Starts `threads` threads, at least one, named `name` with a number.
    pub fn start(name: &'static str, threads: usize) -> io::Result<Self> {
        let shared = Arc::new(Shared { name, queue: Mutex::default(), changed: Condvar::new() });
        let pool = Self { shared, count: threads.max(1) };
        for number in 0..pool.count {
            let shared = Arc::clone(&pool.shared);
            thread::Builder::new().name(format!("{name}-{number}")).spawn(move || shared.work())?;
        }
        Ok(pool)
    }

    /// How many threads there are.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.count
    }

    /// The total time for which the pool was overloaded: its oldest job had waited longer than it would if the
    /// processors kept up.
    #[must_use]
    pub fn time_overloaded(&self) -> Duration {
        let queue = self.shared.lock();
        queue.overload.total(queue.waits_since(), Instant::now())
    }

    pub(super) fn hold_back(&self) -> HeldBack<'_> {
        let mut queue = self.shared.lock();
        let now = Instant::now();
        queue.held_back.push_back(now);
        HeldBack(&self.shared, now)
    }

    /// Queues a job for the threads, first come, first served. A panic ends only that job, and is logged.
    pub fn spawn(&self, job: impl FnOnce() + Send + 'static) {
        let mut queue = self.shared.lock();
        queue.jobs.push_back((Instant::now(), Box::new(job)));
        let wakes = queue.sleeping > 0;
        drop(queue);
        if wakes {
            self.shared.changed.notify_one();
        }
    }
}

impl Drop for WorkThreads {
    fn drop(&mut self) {
        self.shared.lock().is_closed = true;
        self.shared.changed.notify_all();
    }
}

impl Shared {
    fn work(&self) {
        while let Some(job) = self.next() {
            // A panic affects only its job: the caller learns that no result comes.
            if catch_unwind(AssertUnwindSafe(job)).is_err() {
                // Rate-limited, because whoever sent the input that caused the panic can send it again.
                paced!(error!(pool = self.name, "a job panicked"));
            }
        }
    }

    fn next(&self) -> Option<Job> {
        let mut queue = self.lock();
        loop {
            queue.count_overload();
            if let Some((_, job)) = queue.jobs.pop_front() {
                return Some(job);
            }
            if queue.is_closed {
                return None;
            }
            queue.sleeping += 1;
            queue = self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
            queue.sleeping -= 1;
        }
    }

    /// Locks the queue, ignoring poison. No code panics while it holds the lock, so the queue is always consistent.
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Adds up the time during which some job had waited for a thread longer than `WAIT_USUAL`.
#[derive(Debug, Default)]
struct OverloadTime {
    /// The moment up to which overload is included in `total`, so that no time counts twice.
    counted: Option<Instant>,
    total: Duration,
}

impl OverloadTime {
    fn on_taken(&mut self, since: Instant, now: Instant) {
        self.total = self.total(Some(since), now);
        self.counted = Some(now);
    }

    /// The total time of overload as of `now`, including that caused by the oldest waiting job, which has waited since
    /// `eldest`.
    fn total(&self, eldest: Option<Instant>, now: Instant) -> Duration {
        let late =
            eldest.map(|since| self.counted.map_or(since + WAIT_USUAL, |counted| counted.max(since + WAIT_USUAL)));
        self.total + late.map_or(Duration::ZERO, |late| now.saturating_duration_since(late))
    }
}

/// How long a job may wait for a thread before the pool counts as overloaded. Where processors keep up, few jobs wait
/// at all.
const WAIT_USUAL: Duration = Duration::from_millis(2);

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} jobs, {} threads sleep", self.jobs.len(), self.sleeping)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    #[test]
    fn every_job_is_done_once_also_those_that_wait_when_the_threads_are_to_end() {
        let threads = WorkThreads::start("test", 2).unwrap();
        let (done, results) = channel();
        for number in 0..1000 {
            let done = done.clone();
            threads.spawn(move || done.send(number).unwrap());
        }
        drop((threads, done));
        let mut all: Vec<i32> = std::iter::from_fn(|| results.recv_timeout(DEADLINE).ok()).collect();
        assert_eq!(results.try_recv(), Err(std::sync::mpsc::TryRecvError::Disconnected));
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter(0..1000));
    }

    #[test]
    fn a_job_that_panics_ends_itself_alone() {
        let threads = WorkThreads::start("test", 1).unwrap();
        let (done, results) = channel();
        threads.spawn(|| panic!("a job that must not end the process"));
        threads.spawn(move || done.send(7).unwrap());
        assert_eq!(results.recv_timeout(DEADLINE), Ok(7));
    }

    #[test]
    fn arrears_are_the_time_in_which_a_job_waits_longer_than_usual_each_moment_counted_once() {
        let (begin, ms) = (Instant::now(), Duration::from_millis);
        let mut overload = OverloadTime::default();
        assert_eq!(overload.total(None, begin + ms(500)), ms(0), "nothing waits");
        assert_eq!(overload.total(Some(begin), begin + WAIT_USUAL), ms(0), "it waits, as usual");
        assert_eq!(overload.total(Some(begin), begin + WAIT_USUAL + ms(30)), ms(30));
        overload.on_taken(begin, begin + WAIT_USUAL + ms(30));
        // The next one came at the same time.
        assert_eq!(overload.total(Some(begin), begin + WAIT_USUAL + ms(35)), ms(35));
        overload.on_taken(begin, begin + WAIT_USUAL + ms(35));
        assert_eq!(overload.total(None, begin + ms(900)), ms(35));
        overload.on_taken(begin + ms(900), begin + ms(901));
        assert_eq!(overload.total(Some(begin + ms(901)), begin + ms(901)), ms(35));
    }

    #[test]
    fn as_many_jobs_run_at_a_time_as_there_are_threads() {
        let threads = WorkThreads::start("test", 2).unwrap();
        let ((ask, asked), (answer, answered)) = (channel(), channel());
        // The first job ends when the second has begun.
        threads.spawn(move || answer.send(asked.recv().unwrap()).unwrap());
        threads.spawn(move || ask.send(7).unwrap());
        assert_eq!(answered.recv_timeout(DEADLINE), Ok(7));
    }
}
