//! Manages the ledger folders of this node's channels.

mod archive;
mod folder_locks;
mod join_copy;
pub(super) mod kept_blocks;
mod late_start;
mod pruning;
pub(super) mod repair;
pub(super) mod statement;
mod upkeep;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use block_store::ledger::{Ledger, LedgerError};
use blockcutter::Level;
use bytes::Bytes;
use fabric_proto::ChannelId;

pub(super) use self::folder_locks::FolderLocks;
pub(super) use self::repair::OpenLedgers;
use self::repair::REMEDY;
pub(super) use self::upkeep::watch;
use super::join_block::JoinBlock;
use super::store::StoredJoins;
use super::{Entry, Inner, Prepared};
use crate::execution::group::LOST_END_REMEDY;
use crate::operations::disk_space::is_lack_of_room;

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
            anyhow::ensure!(inner.is_open(&id, &ledger), "channel {id} has been removed meanwhile");
            let _in_use = folder.blocking_read();
            if kind == Change::OldBlocks {
                drop(turn);
            }
            change(&ledger)
        });
        changing.await?
    }

    /// Is this still the ledger in the folder of a joined channel?
    fn is_open(&self, id: &ChannelId, ledger: &Arc<Ledger>) -> bool {
        let is_joined = self.entries().get(id).is_some_and(|entry| !matches!(entry, Entry::Removing));
        is_joined && self.open_ledgers.all().get(id).is_some_and(|open| Arc::ptr_eq(open, ledger))
    }

    /// Opens the ledger of a channel with every block that is intact. The others are repaired in the background.
    pub(super) fn open_ledger(&self, id: &ChannelId) -> anyhow::Result<Arc<Ledger>> {
        self.close_ledger(id);
        let ledger = Ledger::open_mending(&self.ledger_dir(id)).map_err(|error| match error {
            LedgerError::Damaged { .. } => anyhow::anyhow!("{error}; {REMEDY}"),
            error => error.into(),
        })?;
        let ledger = Arc::new(if self.hosting.level >= Level::COMPACT { ledger.with_packing() } else { ledger });
        self.open_ledgers.all().insert(id.clone(), Arc::clone(&ledger));
        Ok(ledger)
    }

    /// Lets go of a ledger. It closes with its last reader.
    pub(super) fn close_ledger(&self, id: &ChannelId) {
        let ledger = self.open_ledgers.all().remove(id);
        drop(ledger);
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
        let ledger = self.open_ledger(id)?;
        let block = match join_copy::replacement(&block, &ledger) {
            None => block,
            Some(whole) => {
                self.store.keep(id, &whole).context("cannot replace the damaged join block")?;
                tracing::warn!(channel = %id, "the join block was damaged, and is replaced from the ledger; check the disk");
                ledger.note_repair();
                whole
            }
        };
        let join = JoinBlock::decode(block).map_err(anyhow::Error::msg);
        let join = join.context("the join block that was kept cannot be read")?;
        // A node that is restored from join blocks alone has no groups either.
        if join.number == 0 && std::fs::read_dir(self.data_dir.join("groups")).is_ok_and(|mut all| all.next().is_some())
        {
            ledger.note_former_height(1);
        }
        self.prepare_checked(join, ledger)
    }

    /// Prepares a channel from a ledger that may be damaged. What it needs is read now, because damage that its group
    /// met while it starts would end the process.
    fn prepare_checked(&self, join: JoinBlock, ledger: Arc<Ledger>) -> anyhow::Result<Prepared> {
        if join.number == 0 && ledger.read(0).is_err_and(|error| error.is_damage()) {
            ledger.mend(std::slice::from_ref(&join.encoded)).context("block 0 cannot be replaced by the join block")?;
        }
        let next = if self.hosting.collects() { ledger.certified_height() } else { ledger.height() };
        let is_read = (next.saturating_sub(1)..ledger.height()).try_for_each(|number| ledger.read(number).map(drop));
        let prepared = is_read.map_err(Into::into).and_then(|()| self.prepare(join, 0, Arc::clone(&ledger)));
        match prepared {
            Ok(Prepared::Follower(follower, former)) => {
                // It would wait for ever for blocks that only this node has had.
                if let Some(span) = former.last()
                    && self.other_orderers(&span.config).is_empty()
                    && follower.left.is_closed_at(&ledger, (next, span.config.sequence()))
                    && !self.is_fenced(&self.hosting.former_group(span)?)
                {
                    let why = format!(
                        "its ledger holds {} blocks, this node has ordered later ones, and there is no other orderer \
                         to fetch them from; {LOST_END_REMEDY}",
                        ledger.height()
                    );
                    ledger.note_shortfall(why.clone());
                    anyhow::bail!(why);
                }
                Ok(Prepared::Follower(follower, former))
            }
            Err(error) if ledger.damage_report().damage.is_some() && !is_lack_of_room(&error) => {
                anyhow::bail!(
                    "it needs a block that is damaged ({error:#}). It goes on once that is repaired: {REMEDY}"
                )
            }
            prepared => prepared,
        }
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
        self.close_ledger(id);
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
