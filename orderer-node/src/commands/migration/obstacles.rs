//! What must be done before a migration: the tasks for the operator, and space on the disk.

use std::fmt::Display;
use std::path::Path;

use anyhow::ensure;
use fabric_proto::ChannelId;

use crate::commands::stopped::say;
use crate::disk_space::DiskSpace;

/// Prints and counts what the operator must do first.
#[derive(Default)]
pub(super) struct Obstacles(usize);

impl Obstacles {
    pub(super) fn add(&mut self, id: &ChannelId, what: impl Display) {
        self.0 += 1;
        say(id, format!("TO DO: {what:#}"));
    }

    pub(super) fn check(&self) -> anyhow::Result<()> {
        ensure!(self.0 == 0, "do what the lines with TO DO say, and run this command again");
        Ok(())
    }
}

/// Fails unless the disk of `dir` has room for `bytes` and a reserve, which an orderer on the same disk may need.
pub(crate) fn check_space(dir: &Path, bytes: u64) -> anyhow::Result<()> {
    let Some(space) = DiskSpace::of(dir) else { return Ok(()) };
    let lacking = (bytes + RESERVE_BYTES_MAX.min(space.total_bytes / 10)).saturating_sub(space.free_bytes);
    ensure!(
        lacking == 0,
        "the copy needs more space: free {} MiB on the disk of {}",
        lacking.div_ceil(1 << 20),
        dir.display()
    );
    Ok(())
}

/// The total size of the files in a folder; 0 if the folder is missing.
pub(crate) fn bytes_in(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum()
}

/// The most disk space that a copy leaves free. A node with less free space does not report itself ready.
const RESERVE_BYTES_MAX: u64 = 1 << 30;
