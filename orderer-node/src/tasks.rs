//! Spawns tokio tasks as boxed futures, to keep the compiled code small.
//!
//! Tokio's task code is compiled four times for each type of future, and twice for each closure. With the node's many
//! tasks that is thousands of functions. Boxed, all tasks with the same result share one copy.

use std::future::poll_fn;

use futures::future::BoxFuture;
pub(crate) use replica_host::work_pool::blocking::spawn_blocking;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinHandle, block_in_place};

/// Like [`tokio::spawn`], but boxes the future first.
#[track_caller]
pub(crate) fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: BoxFuture<'static, T> = Box::pin(task);
    tokio::spawn(task)
}

/// Awaits a future that may block on a disk while it is polled. Another thread takes over the tokio worker's other
/// tasks meanwhile. Otherwise they would hang with the disk, including the health probes that should report it.
pub(crate) fn aside<T>(future: impl Future<Output = T>) -> impl Future<Output = T> {
    // Box the future. In an unoptimised build every caller would copy it onto the stack, and the future that starts a
    // group is large.
    let mut future = Box::pin(future);
    poll_fn(move |context| match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => block_in_place(|| future.as_mut().poll(context)),
        _ => future.as_mut().poll(context),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_a_future_waits_for_a_disk() {
        let waiting = spawn(aside(async {
            let (sender, disk) = std::sync::mpsc::channel();
            spawn(async move { sender.send(()) });
            disk.recv_timeout(Duration::from_secs(60))
        }));
        waiting.await.unwrap().unwrap();
    }
}
