//! Carries a replica's batches of actions to the effects task, which performs them: through the disk thread, or past
//! it.
//!
//! A batch without records needs the disk thread only to stay behind earlier ones. If all of those have arrived, it
//! goes straight to the effects task. That saves a delivery the trip to another thread and back.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::mpsc;

use super::batch::Batch;

/// Sends batches to the disk thread, or straight to the effects task.
#[derive(Debug)]
pub(crate) struct BatchSender<T> {
    disk: mpsc::Sender<Batch<T>>,
    /// The queue of the task that performs the actions. The sender is weak, so that this queue closes, and that task
    /// ends, when the disk thread ends.
    effects: mpsc::WeakSender<T>,
    /// How many batches were sent and have not yet reached the task that performs their actions.
    in_flight: Arc<AtomicUsize>,
}

/// The receiving end, which gets a batch's actions once its records and all earlier ones are durable.
#[derive(Debug)]
pub(crate) struct BatchReceiver<T> {
    durable: mpsc::Receiver<T>,
    in_flight: Arc<AtomicUsize>,
}

/// The disk thread or the effects task has ended.
#[derive(Debug)]
pub(crate) struct Ended;

/// Builds the two ends of the path through a disk thread. `disk` is the thread's input. `effects` and `durable` are the
/// sending and the receiving end of its output.
pub(crate) fn batch_queue<T>(
    disk: mpsc::Sender<Batch<T>>,
    effects: mpsc::WeakSender<T>,
    durable: mpsc::Receiver<T>,
) -> (BatchSender<T>, BatchReceiver<T>) {
    let in_flight = Arc::<AtomicUsize>::default();
    (BatchSender { disk, effects, in_flight: Arc::clone(&in_flight) }, BatchReceiver { durable, in_flight })
}

impl<T> BatchSender<T> {
    pub(crate) async fn send(&mut self, batch: Batch<T>) -> Result<(), Ended> {
        let is_first = self.in_flight.fetch_add(1, Ordering::AcqRel) == 0;
        if is_first && batch.records.is_empty() {
            return self.effects.upgrade().ok_or(Ended)?.send(batch.then).await.map_err(|_| Ended);
        }
        self.disk.send(batch).await.map_err(|_| Ended)
    }

    /// Passes a batch to the disk thread without waiting, and drops it if the queue is full. For the last records of a
    /// replica that ends.
    pub(crate) fn try_send(&self, batch: Batch<T>) {
        self.in_flight.fetch_add(1, Ordering::AcqRel);
        drop(self.disk.try_send(batch));
    }
}

/// Sends every batch to the disk thread.
#[cfg(test)]
impl<T> From<mpsc::Sender<Batch<T>>> for BatchSender<T> {
    fn from(disk: mpsc::Sender<Batch<T>>) -> Self {
        Self { disk, effects: mpsc::channel(1).0.downgrade(), in_flight: Arc::new(AtomicUsize::new(1)) }
    }
}

impl<T> BatchReceiver<T> {
    /// The actions of the next batch whose records are durable. Cancel-safe.
    pub(crate) async fn recv(&mut self) -> Option<T> {
        let actions = self.durable.recv().await?;
        self.in_flight.fetch_sub(1, Ordering::AcqRel);
        Some(actions)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt as _;
    use mod_smart::Record;
    use tokio::time::timeout;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_batch_without_records_passes_the_disk_thread_but_no_earlier_batch() {
        let ((disk, mut at_disk), (released, durable)) = (mpsc::channel(8), mpsc::channel(8));
        let (mut sender, mut receiver) = batch_queue(disk, released.downgrade(), durable);
        let batch = |records, then| Batch { records, then };
        for number in [1, 11] {
            sender.send(batch(Vec::new(), number)).await.unwrap();
            assert_eq!(receiver.recv().now_or_never(), Some(Some(number)));
            sender.send(batch(vec![Record::Readmitted], number + 1)).await.unwrap();
            sender.send(batch(Vec::new(), number + 2)).await.unwrap();
            assert_eq!(receiver.recv().now_or_never(), None);
            for later in 1..=2 {
                released.send(timeout(DEADLINE, at_disk.recv()).await.unwrap().unwrap().then).await.unwrap();
                assert_eq!(timeout(DEADLINE, receiver.recv()).await.unwrap(), Some(number + later));
            }
        }
        drop(released);
        assert!(
            sender.send(batch(Vec::new(), 0)).await.is_err()
                && timeout(DEADLINE, receiver.recv()).await.unwrap().is_none()
        );
    }
}
