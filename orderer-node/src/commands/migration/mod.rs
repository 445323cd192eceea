//! The commands for the way from Fabric's orderer and back (docs/migrate-from-fabric.md, docs/return-to-fabric.md).

mod earlier;
pub(crate) mod export;
pub(crate) mod rehearsal;

use std::fmt::Display;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use channel_life::recovery::is_by_recovery;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use fabric_proto::metadata::is_ordered_by_group;

pub use self::export::{ExportArgs, export};
pub use self::rehearsal::rehearse;
use super::stopped::say;
use crate::disk_space::DiskSpace;

/// Prints and counts what the operator must do first.
#[derive(Default)]
struct Obstacles(usize);

impl Obstacles {
    fn add(&mut self, id: &ChannelId, what: impl Display) {
        self.0 += 1;
        say(id, format!("TO DO: {what:#}"));
    }

    fn check(&self) -> anyhow::Result<()> {
        ensure!(self.0 == 0, "do what the lines with TO DO say, and run this command again");
        Ok(())
    }
}

/// Paces the lines about a long copy.
pub(crate) struct Progress(Instant);

impl Progress {
    pub(crate) fn new() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn is_due(&mut self) -> bool {
        (self.0.elapsed() > Duration::from_secs(10)).then(|| *self = Self::new()).is_some()
    }
}

/// Has this service made it, and not Fabric's orderers?
pub(crate) fn is_ours(block: &Block) -> bool {
    is_ordered_by_group(block) || is_by_recovery(block)
}

/// An orderer that runs on the same disk must not find it full.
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

/// Of the files in a folder; 0 if there is none.
pub(crate) fn bytes_in(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum()
}

pub(crate) fn sync_dir(dir: &Path) -> anyhow::Result<()> {
    std::fs::File::open(dir).and_then(|it| it.sync_all()).with_context(|| format!("cannot sync {}", dir.display()))
}

/// A node with less is not ready.
const RESERVE_BYTES_MAX: u64 = 1 << 30;
