//! The runtime of the process of a node or frontend.

use std::time::Duration;

/// Runs a program to its end. Blocking work gets only a while longer, because no supervisor restarts a process that has
/// stopped serving and waits for a mount that hangs.
///
/// # Errors
/// That of `program`, or the system gives no threads.
pub fn block_on(program: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let outcome = runtime.block_on(program);
    runtime.shutdown_timeout(BLOCKING_WORK_MAX);
    outcome
}

const BLOCKING_WORK_MAX: Duration = Duration::from_secs(10);
