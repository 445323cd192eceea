//! Manages the ledger folders of this node's channels.

mod archive;
mod folder_locks;
pub(super) mod kept_blocks;
mod late_start;
mod pruning;
pub(super) mod statement;
mod upkeep;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use block_store::ledger::{Damage, Ledger};
use blockcutter::Level;
use bytes::Bytes;
use fabric_proto::ChannelId;

pub(super) use self::folder_locks::FolderLocks;
pub(super) use self::upkeep::watch;
use super::join_block::JoinBlock;
use super::store::StoredJoins;
use super::{Entry, Inner, Prepared};

/// What a change of a ledger's files affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    /// Only blocks that no join or move reads, so those go on meanwhile.
    OldBlocks,
    /// The blocks that decide this node's role in the channel.
    NewestBlocks,
}

impl Entry {
    /// The ledger of a channel that is ordered or followed.
    fn ledger(&self) -> Option<&Arc<Ledger>> {
        match self {
            Self::Consenter { channel, .. } => Some(&channel.ledger),
            Self::Follower { following, .. } => Some(&following.ledger),
            Self::Changing { .. } | Self::Failed { .. } | Self::Removing => None,
        }
    }
}

impl Inner {
    pub(super) fn ledger_dir(&self, id: &ChannelId) -> PathBuf {
        self.data_dir.join("ledger").join(id.as_str())
    }

    /// The ledgers of the channels that are ordered or followed.
    fn ledgers(&self) -> Vec<(ChannelId, Arc<Ledger>)> {
        self.entries().iter().filter_map(|(id, entry)| Some((id.clone(), Arc::clone(entry.ledger()?)))).collect()
    }

    /// Changes the files of a channel's ledger on a blocking thread. The channel cannot be removed meanwhile, which
    /// would give its folder to another ledger.
    async fn change_ledger(
        self: &Arc<Self>,
        (id, ledger): (&ChannelId, &Arc<Ledger>),
        kind: Change,
        change: impl FnOnce(&Ledger) -> anyhow::Result<()> + Send + 'static,
    ) -> anyhow::Result<()> {
        let (inner, id, ledger) = (Arc::clone(self), id.clone(), Arc::clone(ledger));
        let changing = tokio::task::spawn_blocking(move || {
            let (turn, folder) = (inner.change.blocking_lock(), inner.folders.of(&id));
            let is_same = inner.entries().get(&id).and_then(Entry::ledger).is_some_and(|now| Arc::ptr_eq(now, &ledger));
            anyhow::ensure!(is_same, "channel {id} has been removed or has failed meanwhile");
            let _in_use = folder.blocking_read();
            if kind == Change::OldBlocks {
                drop(turn);
            }
            change(&ledger)
        });
        changing.await?
    }

    /// Opens the ledger of a channel. What is behind a damaged record is fetched from other nodes then, as after the
    /// loss of a disk.
    pub(super) fn open_ledger(&self, id: &ChannelId) -> anyhow::Result<Ledger> {
        let dir = self.ledger_dir(id);
        let (ledger, damage) = Ledger::open_front(&dir)?;
        if let Some(Damage { found, set_aside }) = damage {
            let (damage, height) = (found.to_string(), ledger.height());
            tracing::error!(channel = %id, damage, height, "the ledger is damaged; it keeps the blocks before the damage, and the later ones are fetched from other nodes. The damaged files were set aside in {}, under names that begin with {set_aside}", dir.display());
        }
        Ok(if self.hosting.level >= Level::COMPACT { ledger.with_packing() } else { ledger })
    }

    /// Prepares these channels from their join blocks and ledgers in parallel, and returns them in the same order.
    /// Blocks the thread.
    pub(super) fn prepare_all(&self, joined: Vec<(ChannelId, Bytes)>) -> Vec<(ChannelId, anyhow::Result<Prepared>)> {
        let (next, prepared) = (AtomicUsize::new(0), Mutex::new(Vec::with_capacity(joined.len())));
        let prepare_some = || {
            while let Some((at, (id, block))) = joined.iter().enumerate().nth(next.fetch_add(1, Ordering::Relaxed)) {
                let channel = self.prepare_from_disk(id, block.clone());
                prepared.lock().unwrap_or_else(PoisonError::into_inner).push((at, (id.clone(), channel)));
            }
        };
        let threads = PREPARED_AT_ONCE.min(joined.len());
        std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(prepare_some))));
        let mut prepared = prepared.into_inner().unwrap_or_else(PoisonError::into_inner);
        prepared.sort_unstable_by_key(|(at, _)| *at);
        prepared.into_iter().map(|(_, channel)| channel).collect()
    }

    fn prepare_from_disk(&self, id: &ChannelId, block: Bytes) -> anyhow::Result<Prepared> {
        let join = JoinBlock::decode(block).map_err(anyhow::Error::msg);
        let join = join.context("the join block that was kept cannot be read")?;
        let ledger = Arc::new(self.open_ledger(id)?);
        let prepared = self.prepare(join.clone(), 0, Arc::clone(&ledger));
        if prepared.is_ok() || ledger.damage().is_none() {
            return prepared;
        }
        // The damage is in a file that opening skipped. The next opening reads it.
        drop((prepared, ledger));
        self.prepare(join, 0, Arc::new(self.open_ledger(id)?))
    }

    pub(super) fn finish_removals(&self, joins: &StoredJoins) -> anyhow::Result<()> {
        let dir = self.data_dir.join(REMOVED);
        if dir.exists() {
            std::fs::remove_dir_all(&dir).with_context(|| format!("cannot empty {}", dir.display()))?;
        }
        joins.removing.iter().try_for_each(|id| self.finish_removal(id))
    }

    /// Deletes the blocks of a channel. They are moved aside first, so that the place is free for a channel of the same
    /// name even while a reader still has a file open.
    pub(super) fn finish_removal(&self, id: &ChannelId) -> anyhow::Result<()> {
        self.throw_away_ledger(id)?;
        Ok(self.store.end_removal(id)?)
    }

    pub(super) fn throw_away_ledger(&self, id: &ChannelId) -> anyhow::Result<()> {
        if !self.ledger_dir(id).exists() {
            return Ok(());
        }
        let (from, removed) = (self.ledger_dir(id), self.data_dir.join(REMOVED));
        std::fs::create_dir_all(&removed).with_context(|| format!("cannot create {}", removed.display()))?;
        let to = unused_name(&removed, id);
        std::fs::rename(&from, &to).with_context(|| format!("cannot move {} aside", from.display()))?;
        std::fs::remove_dir_all(&to).with_context(|| format!("cannot delete {}", to.display()))
    }
}

/// A name below `dir` that nothing has yet.
fn unused_name(dir: &Path, id: &ChannelId) -> PathBuf {
    let free = (0_u64..).map(|number| dir.join(format!("{id}.{number}"))).find(|path| !path.exists());
    free.unwrap_or_else(|| dir.join(id.as_str()))
}

/// Channels that are taken up at a time: much of it is waiting for the disk.
const PREPARED_AT_ONCE: usize = 16;

/// Where ledgers are moved before they are deleted.
const REMOVED: &str = "removed";
