//! Starts tasks through a box.
//!
//! Tokio's task code is compiled four times for each type of future, and twice for each closure. With the node's many
//! tasks that is thousands of functions. Boxed, all tasks with the same result share one copy.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Fuse};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinError, JoinHandle, block_in_place};

/// As [`tokio::spawn`].
#[track_caller]
pub(crate) fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: BoxFuture<'static, T> = Box::pin(task);
    tokio::spawn(task)
}

/// As [`tokio::task::spawn_blocking`], but the only error is a panic of `work`.
#[track_caller]
pub(crate) fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    Blocking(tokio::task::spawn_blocking(work).fuse())
}

/// The result of blocking work. A runtime that shuts down cancels such work while tasks still run, and they would take
/// that for a fault of the disk or the key. So then it never ends, and its task is dropped like all others.
pub(crate) struct Blocking<T>(Fuse<JoinHandle<T>>);

impl<T> Future for Blocking<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.0.poll_unpin(context) {
            Poll::Ready(Err(error)) if error.is_cancelled() => Poll::Pending,
            polled => polled,
        }
    }
}

/// Awaits a future that may wait for a disk while it is polled. Another thread takes over the worker's tasks meanwhile,
/// or they would stand still with the disk, and so would the probes that tell of it.
pub(crate) fn aside<T>(future: impl Future<Output = T>) -> impl Future<Output = T> {
    // Unoptimised, every caller would copy it onto the stack, and the start of a group is large.
    let mut future = Box::pin(future);
    poll_fn(move |context| match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => block_in_place(|| future.as_mut().poll(context)),
        _ => future.as_mut().poll(context),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;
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

    #[test]
    fn blocking_work_fails_by_a_panic_and_not_by_the_end_of_the_runtime() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let handle = runtime.handle().clone();
        let _entered = handle.enter();
        assert_eq!(runtime.block_on(spawn_blocking(|| 7)).unwrap(), 7);
        assert!(runtime.block_on(spawn_blocking::<()>(|| panic!("on purpose"))).unwrap_err().is_panic());
        drop(runtime);
        assert_matches!(spawn_blocking(|| 7).now_or_never(), None);
    }
}
