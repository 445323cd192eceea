//! Starts a task again that has panicked, for the loops that dial and accept.
//!
//! The runtime swallows the panic of a task that nobody awaits, and the member would go on without a link. To stop it
//! instead would give that power to whoever can connect and cause the panic. This is only for tasks that keep no
//! state of the protocol.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;

/// Runs a task, and a new one after each panic, until one ends.
pub async fn keep_running<F: Future<Output = ()>>(mut task: impl FnMut() -> F) {
    while needs_restart(task()).await {}
}

/// Runs a task, and says after a pause that it has panicked. For one that borrows what the next one needs.
///
/// The panic hook tells of it. This logs nothing, because the log may be what panics.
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

/// A panic that comes at once must not take a processor.
const PAUSE: Duration = Duration::from_millis(200);
