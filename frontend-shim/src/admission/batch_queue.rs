//! A queue that hands work to the validation threads in batches, because signatures are cheaper to verify together.
//!
//! Items are batched only while all workers are busy; an idle worker takes one at once.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::admission::pool::ValidationPool;

/// A queue of items that a pool's threads process in batches. Clones share the queue. Each item holds a share of the
/// pool's byte quota, which bounds the queue's length.
pub(crate) struct BatchQueue<I, O> {
    pool: ValidationPool,
    waiting: Arc<Mutex<Waiting<I, O>>>,
}

struct Waiting<I, O> {
    items: VecDeque<Item<I, O>>,
    /// How many jobs in the thread pool are draining the queue. There is at most one for each thread.
    jobs: usize,
}

struct Item<I, O> {
    input: I,
    /// The item's share of the validation pool's byte quota, released when the item is done.
    _permit: OwnedSemaphorePermit,
    done: oneshot::Sender<O>,
}

impl<I: Clone + Send + 'static, O: Send + 'static> BatchQueue<I, O> {
    pub(crate) fn new(pool: ValidationPool) -> Self {
        Self { pool, waiting: Arc::new(Mutex::new(Waiting { items: VecDeque::new(), jobs: 0 })) }
    }

    /// Queues an item for `work`. The future gives `None` if `work` panicked on the item. All callers must pass
    /// equivalent `work` that keeps the order of its items. The item is skipped if the future is dropped before its
    /// turn.
    pub(crate) fn run(
        &self,
        permit: OwnedSemaphorePermit,
        input: I,
        work: impl Fn(Vec<I>) -> Vec<O> + Send + 'static,
    ) -> BoxFuture<'static, Option<O>> {
        let (done, result) = oneshot::channel();
        let item = Item { input, _permit: permit, done };
        if self.pool.threads() == 0 {
            run_batch(vec![item], work);
        } else if self.enqueue(item) {
            self.clone().start_job(work);
        }
        Box::pin(async move { result.await.ok() })
    }

    /// Queues an item. Returns true if the caller must start another job to drain the queue, because the pool has more
    /// threads than such jobs.
    fn enqueue(&self, item: Item<I, O>) -> bool {
        let mut waiting = self.lock();
        waiting.items.push_back(item);
        let needs_job = waiting.jobs < self.pool.threads();
        waiting.jobs += usize::from(needs_job);
        needs_job
    }

    fn start_job(self, work: impl Fn(Vec<I>) -> Vec<O> + Send + 'static) {
        let pool = self.pool.clone();
        pool.spawn(move || {
            run_batch(self.take_batch(), &work);
            if self.has_more() {
                // After a batch, queue a new job instead of looping, so that the thread pool's other jobs get their
                // turn.
                self.start_job(work);
            }
        });
    }

    /// Takes the next batch: the waiting items divided by the number of jobs that drain the queue, at most `BATCH_MAX`.
    /// Empty if another job has taken the last item.
    fn take_batch(&self) -> Vec<Item<I, O>> {
        let mut waiting = self.lock();
        // The division is safe: the count of jobs includes the calling job, so it is not 0.
        let share = waiting.items.len().div_ceil(waiting.jobs).min(BATCH_MAX);
        waiting.items.drain(..share).collect()
    }

    /// Whether items are waiting. If none is, the calling job must end, and is taken off the count of jobs that drain
    /// the queue.
    fn has_more(&self) -> bool {
        let mut waiting = self.lock();
        let has_more = !waiting.items.is_empty();
        waiting.jobs -= usize::from(!has_more);
        has_more
    }

    /// Ignores poisoning: no code panics while it holds the lock, so the queue is consistent.
    fn lock(&self) -> MutexGuard<'_, Waiting<I, O>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn run_batch<I: Clone, O>(mut items: Vec<Item<I, O>>, work: impl Fn(Vec<I>) -> Vec<O>) {
    // Skip items whose callers have timed out. Otherwise a long queue would do all its work for nobody.
    items.retain(|item| !item.done.is_closed());
    if items.is_empty() {
        return;
    }
    let inputs = items.iter().map(|item| item.input.clone()).collect();
    if let Some(results) = unless_it_panics(|| work(inputs)) {
        for (item, result) in items.into_iter().zip(results) {
            item.finish(result);
        }
        return;
    }
    // The batch has panicked. Retry each item alone, so that one bad item does not cost the others their results.
    for item in items {
        if let Some(result) = unless_it_panics(|| work(vec![item.input.clone()]).pop()).flatten() {
            item.finish(result);
        }
    }
}

impl<I, O> Item<I, O> {
    fn finish(self, result: O) {
        // Sending fails only if the caller has stopped waiting for the result.
        let _ = self.done.send(result);
    }
}

fn unless_it_panics<T>(work: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(work)).inspect_err(|_| replica_host::paced!(error!("a job panicked"))).ok()
}

impl<I, O> Clone for BatchQueue<I, O> {
    fn clone(&self) -> Self {
        Self { pool: self.pool.clone(), waiting: self.waiting.clone() }
    }
}

/// The most items in a batch. Larger batches save little, and delay the answer to their first item.
const BATCH_MAX: usize = 16;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use futures::future::join_all;
    use tokio::time::timeout;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn every_item_is_processed_and_a_panic_loses_only_its_own_item() {
        let pool = ValidationPool::start();
        let queue = BatchQueue::new(pool.clone());
        let most = Arc::new(AtomicUsize::new(0));
        let mut results = Vec::new();
        for number in 0..1000 {
            let most = most.clone();
            let work = move |numbers: Vec<u32>| {
                most.fetch_max(numbers.len(), Ordering::Relaxed);
                numbers.into_iter().map(|number| if number == 500 { panic!("a bug") } else { number * 2 }).collect()
            };
            results.push(queue.run(timeout(DEADLINE, pool.acquire(1)).await.unwrap().unwrap(), number, work));
        }
        let expected = (0..1000).map(|number| (number != 500).then_some(number * 2));
        assert_eq!(timeout(DEADLINE, join_all(results)).await.unwrap(), Vec::from_iter(expected));
        assert!(most.load(Ordering::Relaxed) <= BATCH_MAX);
        assert!(queue.lock().items.is_empty());
        drop(timeout(DEADLINE, pool.acquire(usize::MAX)).await.unwrap().unwrap());
    }

    #[test]
    fn an_item_whose_caller_has_gone_costs_no_work_and_frees_its_quota() {
        let quota = Arc::new(tokio::sync::Semaphore::new(3));
        let item = |input: u32| {
            let (done, result) = oneshot::channel();
            (Item { input, _permit: Arc::clone(&quota).try_acquire_owned().unwrap(), done }, result)
        };
        let [(first, mut one), (second, two), (third, mut three)] = [1, 2, 3].map(item);
        drop(two);
        let worked = AtomicUsize::new(0);
        run_batch(vec![first, second, third], |numbers: Vec<u32>| {
            worked.fetch_add(numbers.len(), Ordering::Relaxed);
            numbers
        });
        assert_eq!((one.try_recv(), three.try_recv()), (Ok(1), Ok(3)));
        assert_eq!((worked.into_inner(), quota.available_permits()), (2, 3));
    }
}
