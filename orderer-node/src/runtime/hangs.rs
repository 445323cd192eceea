//! Reports a disk operation that hangs.

use std::time::Duration;

use crate::runtime::disk_wait;

/// Describes the disk operation for which this process has been waiting longer than [`DISK_WAIT_MAX`], if any.
pub(crate) fn hung_disk() -> Option<String> {
    disk_wait(DISK_WAIT_MAX)
}

/// Logs when a disk begins to hang, and when it goes on. Never ends.
pub(crate) async fn log_hangs() {
    let mut has_hung = false;
    loop {
        let hang = hung_disk();
        match (&hang, has_hung) {
            (Some(hang), false) => tracing::error!("{hang}"),
            (None, true) => tracing::info!("the disk answers again"),
            _ => {}
        }
        has_hung = hang.is_some();
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

const DISK_WAIT_MAX: Duration = Duration::from_secs(20);
