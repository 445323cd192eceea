//! Starts tasks through a box.
//!
//! Tokio's task code is compiled four times for each type of future, and twice for each closure. With the node's many
//! tasks that is thousands of functions. Boxed, all tasks with the same result share one copy.

use futures::future::BoxFuture;
use tokio::task::JoinHandle;

/// As [`tokio::spawn`].
#[track_caller]
pub(crate) fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: BoxFuture<'static, T> = Box::pin(task);
    tokio::spawn(task)
}

/// As [`tokio::task::spawn_blocking`].
#[track_caller]
pub(crate) fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work)
}
