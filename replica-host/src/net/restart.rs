//! Starts a task again that has panicked, for the loops that dial and accept.
//!
//! The runtime swallows the panic of a task that nobody awaits, and the member would go on without a link. Stopping the
//! member instead would give that power to whoever can connect and cause the panic. Restarting is only for tasks that
//! keep no state of the protocol.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;

/// Runs a task, and a new one after each panic, until one ends.
pub async fn keep_running<F: Future<Output = ()>>(mut task: impl FnMut() -> F) {
    while needs_restart(task()).await {}
}

/// Runs a task and returns whether it has panicked, after a pause if so. Use it instead of [`keep_running`] for a task
/// that borrows what its successor needs.
///
/// The panic hook reports the panic. This function logs nothing, because the log may be what panics.
pub fn needs_restart(task: impl Future<Output = ()>) -> impl Future<Output = bool> {
    let task = AssertUnwindSafe(Box::pin(task));
    async move {
        let has_panicked = task.catch_unwind().await.is_err();
        if has_panicked {
            tokio::time::sleep(PAUSE).await;
        }
        has_panicked
    }
}

/// The pause before a restart, so that a task that panics at once does not occupy a processor.
const PAUSE: Duration = Duration::from_millis(200);
