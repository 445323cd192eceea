//! Starts blocking work whose failure a caller reports.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::Fuse;
use tokio::task::{JoinError, JoinHandle};

/// As [`tokio::task::spawn_blocking`], but the only error is a panic of `work`.
#[track_caller]
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    // Boxed, so that all work with the same result type shares one copy of tokio's code for a task.
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    Blocking(tokio::task::spawn_blocking(work).fuse())
}

/// The future result of blocking work. If the runtime cancels the work at shutdown, this never completes, and the
/// waiting task is dropped like all others. Tasks that still run would otherwise take the cancellation for a fault of
/// the disk or the key.
#[derive(Debug)]
pub struct Blocking<T>(Fuse<JoinHandle<T>>);

impl<T> Future for Blocking<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.0.poll_unpin(context) {
            Poll::Ready(Err(error)) if error.is_cancelled() => Poll::Pending,
            polled => polled,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use super::*;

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
