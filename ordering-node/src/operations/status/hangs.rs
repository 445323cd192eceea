//! Tells of a disk that does not answer.

use std::time::Duration;

use replica_host::disk;

/// Names the file for which this process has waited too long.
pub(crate) fn hung_disk() -> Option<String> {
    let ((operation, path), lasted) = disk::longest_wait().filter(|(_, lasted)| *lasted >= DISK_WAIT_MAX)?;
    Some(format!("the disk has taken {} s so far to {operation} {}: check it", lasted.as_secs(), path.display()))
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
