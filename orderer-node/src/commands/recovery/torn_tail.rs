//! Measures the incomplete write that opening a ledger cuts off its end, for the commands `recover` and `verify`.

use std::fmt;
use std::sync::Arc;

use block_store::ledger::{Ledger, LedgerError};
use replica_host::disk::Disk;

/// The number of bytes behind the last intact record. Nothing shows whether they held durable blocks.
#[derive(Clone, Copy)]
pub(crate) struct TornTail(u64);

impl TornTail {
    /// Opens the ledger with `open`, and returns how much that cut off. `disk` should keep changes in memory, so that
    /// the files stay as they are.
    pub(crate) fn measure(
        disk: &Arc<dyn Disk>,
        open: impl FnOnce(Arc<dyn Disk>) -> Result<Ledger, LedgerError>,
    ) -> anyhow::Result<(Ledger, Option<Self>)> {
        let last = disk.list()?.into_iter().filter(|name| name.starts_with("blocks-") && name.ends_with(".seg")).max();
        let len = || last.as_ref().and_then(|name| disk.open(name).and_then(|file| file.len()).ok()).unwrap_or(0);
        let before = len();
        let ledger = open(Arc::clone(disk))?;
        let bytes = before.saturating_sub(len());
        Ok((ledger, (bytes > 0).then_some(Self(bytes))))
    }
}

impl fmt::Display for TornTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "its last {} bytes are no block, as after a crash or in a copy that was cut short", self.0)
    }
}
