//! The ledgers of this process's channels: opening, repairing, pruning and removing them.
//!
//! [`Ledgers`] works on files and asks other orderers for blocks. It knows nothing of groups or of a channel's role:
//! the registrar decides when a ledger needs work, and how far it may be pruned.

mod archive;
mod certificates;
mod channel_locks;
pub(crate) mod fast_forward;
pub(crate) mod growing_timeout;
mod join_copy;
pub(crate) mod kept_blocks;
pub(crate) mod open_ledgers;
pub(crate) mod other_orderers;
pub mod pruning;
mod pull;
pub(crate) mod pull_end;
pub(crate) mod queries;
pub(crate) mod repair;
mod set_aside;
pub(crate) mod sources;
pub(crate) mod statement;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use block_store::ledger::{Ledger, LedgerError};
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_shim::identity::signing::SigningIdentity;
use replica_host::disk::{presence, private};

use self::channel_locks::ChannelLocks;
use self::open_ledgers::{OpenLedgers, REMEDY};
use self::other_orderers::OtherOrderers;
use super::life_lock::Work;
use crate::config::group_folders;
use crate::data_folder::join_block::JoinBlock;
use crate::data_folder::store::JoinStore;
use crate::data_folder::sync_dir;
use crate::life_lock::LifeLock;
use crate::tasks::spawn_blocking;

/// Which blocks a change of a ledger's files affects. That decides whether joins and moves must wait for the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    /// The change touches only blocks that no join or move reads, or that a catch-up might store as well. Joins and
    /// moves go on meanwhile.
    OldBlocks,
    /// The change touches the blocks that decide this node's role in the channel, so joins and moves wait for it.
    NewestBlocks,
}

/// What [`Ledgers`] works with.
pub(crate) struct LedgersSetup {
    pub(crate) data_dir: PathBuf,
    /// The folder that has a folder for each ledger.
    pub(crate) ledgers_dir: PathBuf,
    pub(crate) store: Arc<JoinStore>,
    pub(crate) life: Arc<LifeLock>,
    pub(crate) others: OtherOrderers,
    /// For each join block in a frontend's settings that is ahead of its ledger, the ledger's height before that block
    /// was configured.
    pub(crate) own_heights: BTreeMap<ChannelId, u64>,
    /// Tells whether a channel is joined and not being removed.
    pub(crate) is_joined: Box<dyn Fn(&ChannelId) -> bool + Send + Sync>,
}

/// The ledgers of all channels.
pub(crate) struct Ledgers {
    data_dir: PathBuf,
    ledgers_dir: PathBuf,
    store: Arc<JoinStore>,
    life: Arc<LifeLock>,
    /// The identity that signs this node's statement of which blocks it has pruned.
    identity: Arc<SigningIdentity>,
    pub(crate) others: OtherOrderers,
    pub(crate) open_ledgers: OpenLedgers,
    /// These locks keep each ledger's folder in place. Pruning and long readings hold a channel's lock shared, and
    /// whatever deletes the folder holds it exclusively. All take it under the lock `life`, so only a deletion ever
    /// waits.
    pub(crate) folder_locks: ChannelLocks,
    /// A pruning holds its channel's lock exclusively, or a second one could drop blocks that the first has to archive.
    pub(crate) pruning_locks: ChannelLocks,
    own_heights: Mutex<BTreeMap<ChannelId, u64>>,
    is_joined: Box<dyn Fn(&ChannelId) -> bool + Send + Sync>,
}

impl Ledgers {
    pub(crate) fn new(setup: LedgersSetup) -> Self {
        let LedgersSetup { data_dir, ledgers_dir, store, life, others, own_heights, is_joined } = setup;
        Self {
            data_dir,
            ledgers_dir,
            store,
            life,
            identity: Arc::clone(&others.keys.identity),
            others,
            open_ledgers: OpenLedgers::default(),
            folder_locks: ChannelLocks::default(),
            pruning_locks: ChannelLocks::default(),
            own_heights: Mutex::new(own_heights),
            is_joined,
        }
    }

    /// Why some ledger cannot be written, whatever this node's role in its channel is.
    pub(crate) fn write_fault(&self) -> Option<String> {
        self.open_ledgers.all().values().find_map(|ledger| ledger.write_fault())
    }

    pub(crate) fn ledger_dir(&self, id: &ChannelId) -> PathBuf {
        self.ledgers_dir.join(id.as_str())
    }

    /// Changes the files of a channel's ledger on a blocking thread. The channel cannot be removed meanwhile, which
    /// would give its folder to another ledger.
    async fn change_ledger(
        &self,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        kind: Change,
        change: impl FnOnce(&Ledger) -> anyhow::Result<()> + Send + 'static,
    ) -> anyhow::Result<()> {
        // Take the lock on changes before moving to a blocking thread. No such thread may wait for that lock, because
        // its holder needs blocking threads itself.
        let turn = self.life.hold(Work::Channel(id.clone(), "rewriting its ledger")).await;
        anyhow::ensure!(self.is_open(id, ledger), "channel {id} has been removed meanwhile");
        let in_use = self.folder_locks.of(id).read_owned().await;
        let (locks, ledger) = ((in_use, (kind == Change::NewestBlocks).then_some(turn)), Arc::clone(ledger));
        let changing = spawn_blocking(move || {
            let _locks = locks;
            change(&ledger)
        });
        changing.await?
    }

    /// Is this still the ledger in the folder of a joined channel?
    fn is_open(&self, id: &ChannelId, ledger: &Arc<Ledger>) -> bool {
        (self.is_joined)(id) && self.open_ledgers.all().get(id).is_some_and(|open| Arc::ptr_eq(open, ledger))
    }

    /// Opens the ledger of a channel with every block that is intact. The others are repaired in the background.
    pub(crate) fn open_ledger(&self, id: &ChannelId) -> anyhow::Result<Arc<Ledger>> {
        self.close_ledger(id);
        let opened = Ledger::open_mending(&self.ledger_dir(id));
        if opened.as_ref().is_err_and(LedgerError::is_damage) {
            self.open_ledgers.too_damaged().insert(id.clone());
        } else {
            self.open_ledgers.too_damaged().remove(id);
        }
        let ledger = opened.map_err(|error| match error {
            error if !error.is_damage() => anyhow::Error::new(error),
            // Keep an I/O error as the cause, because only errors of the operating system make the node retry opening
            // the ledger.
            error @ LedgerError::Io { .. } => {
                anyhow::Error::new(error).context(format!("its ledger cannot be read ({REMEDY})"))
            }
            error => anyhow::anyhow!("{error}; {REMEDY}"),
        })?;
        let ledger = Arc::new(ledger.with_packing());
        self.open_ledgers.all().insert(id.clone(), Arc::clone(&ledger));
        Ok(ledger)
    }

    /// Drops this node's reference to a ledger. The ledger closes when its last reader is done.
    pub(crate) fn close_ledger(&self, id: &ChannelId) {
        let ledger = self.open_ledgers.all().remove(id);
        drop(ledger);
    }

    /// The ledger that is open for a channel.
    pub(crate) fn opened_ledger(&self, id: &ChannelId) -> anyhow::Result<Arc<Ledger>> {
        self.open_ledgers.all().get(id).cloned().context("its ledger is not open")
    }

    /// Opens the ledger of a channel that was joined before this start, and reads its join block.
    pub(crate) fn open_joined(&self, id: &ChannelId, block: Bytes) -> anyhow::Result<(JoinBlock, Arc<Ledger>)> {
        let ledger = self.open_ledger(id)?;
        let block = match join_copy::replacement(&block, &ledger) {
            None => block,
            Some(whole) => {
                // On failure close the ledger, so that the next attempt opens it and repairs the join block again.
                let kept = self.store.keep(id, &whole).inspect_err(|_| self.close_ledger(id));
                kept.context("cannot replace the damaged join block")?;
                tracing::warn!(channel = %id, "the join block was damaged, and is replaced from the ledger; check the disk");
                ledger.note_repair();
                whole
            }
        };
        let join = JoinBlock::decode(block).map_err(anyhow::Error::msg);
        let join = join.context("the join block that was kept cannot be read")?;
        // On failure close the ledger, so that the next attempt opens it and checks the join block again.
        JoinStore::check_name(id.as_str(), join.config.channel_id()).inspect_err(|_| self.close_ledger(id))?;
        // If this node has groups, the ledger must once have held its genesis block. A node that is restored from join
        // blocks alone has no groups, so its empty ledger is no loss.
        if join.number == 0 && group_folders(&self.data_dir.join("groups")).is_ok_and(|all| !all.is_empty()) {
            ledger.note_former_height(1);
        }
        Ok((join, ledger))
    }

    /// Deletes the blocks of a channel. They are moved aside first, so that the place is free for a channel of the same
    /// name even while a reader still has a file open.
    pub(crate) fn throw_away_ledger(&self, id: &ChannelId) -> anyhow::Result<()> {
        self.retire_ledger(id);
        if !presence::exists(&self.ledger_dir(id))? {
            return Ok(());
        }
        delete_later(vec![self.move_ledger(&self.ledger_dir(id), id, REMOVED)?]);
        Ok(())
    }

    /// Refuses to discard a ledger for another chain if all its blocks were there before its join block was configured.
    /// A wrong block file looks like a channel that was created anew, and naming the right file must undo the mistake.
    pub(crate) fn check_replaceable(&self, id: &ChannelId, ledger: &Ledger) -> anyhow::Result<()> {
        let own_height = self.own_heights.lock().unwrap_or_else(PoisonError::into_inner).get(id).copied();
        anyhow::ensure!(
            own_height != Some(ledger.height()),
            "the block in BFT.Channels is not of the chain in {}. Name the right block and restart; if the channel was \
             made anew or recovered without these blocks, stop, move that folder away and start again",
            self.ledger_dir(id).display()
        );
        Ok(())
    }

    /// Moves a channel's ledger into the folder `set-aside`, where it stays until the operator discards it.
    pub(crate) fn set_ledger_aside(&self, id: &ChannelId) -> anyhow::Result<()> {
        self.retire_ledger(id);
        if !presence::exists(&self.ledger_dir(id))? {
            return Ok(());
        }
        let to = self.move_ledger(&self.ledger_dir(id), id, SET_ASIDE)?;
        tracing::warn!(channel = %id,
            "the blocks that were here are now in {}. They may be the only copy, and stay until the command `discard` deletes them",
            to.display());
        Ok(())
    }

    /// Stops all writes to a ledger whose folder is about to be moved away. Other tasks may still try to store blocks
    /// in it.
    fn retire_ledger(&self, id: &ChannelId) {
        self.own_heights.lock().unwrap_or_else(PoisonError::into_inner).remove(id);
        self.open_ledgers.too_damaged().remove(id);
        let ledger = self.open_ledgers.all().remove(id);
        if let Some(ledger) = ledger {
            ledger.retire();
        }
    }

    fn move_ledger(&self, from: &Path, id: &ChannelId, folder: &str) -> anyhow::Result<PathBuf> {
        let folder = self.data_dir.join(folder);
        private::create_folder(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let to = unused_name(&folder, id);
        std::fs::rename(from, &to).with_context(|| format!("cannot move {} aside", from.display()))?;
        // Sync both parent folders. After a power loss the ledger must be only in its new place, or it would block its
        // channel's name.
        folder.ancestors().take(2).chain(from.parent()).try_for_each(sync_dir)?;
        Ok(to)
    }
}

/// Deletes, in the background, the discarded ledgers that the last run left in the folder `removed`.
pub(crate) fn empty_removed(data_dir: &Path) {
    let folder = data_dir.join(REMOVED);
    match std::fs::read_dir(&folder).and_then(|left| left.map(|entry| Ok(entry?.path())).collect()) {
        Ok(left) => delete_later(left),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => tracing::warn!(%error, "cannot empty {}, which is no longer needed", folder.display()),
    }
}

/// Deletes folders on a detached thread. A large ledger takes minutes, and neither other channels nor a shutdown should
/// wait for that.
fn delete_later(folders: Vec<PathBuf>) {
    let delete = |folder: PathBuf| match std::fs::remove_dir_all(&folder) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            tracing::warn!(%error, "cannot delete {}, which is no longer needed", folder.display());
        }
        _ => {}
    };
    if let Err(error) =
        std::thread::Builder::new().name("delete".to_owned()).spawn(move || folders.into_iter().for_each(delete))
    {
        tracing::warn!(%error, "the blocks of a removed channel stay until the next start");
    }
}

/// A name below `dir` that nothing has yet.
fn unused_name(dir: &Path, id: &ChannelId) -> PathBuf {
    let free = (0_u64..)
        .map(|number| dir.join(format!("{id}.{number}")))
        .find(|path| !presence::exists(path).unwrap_or(false));
    free.unwrap_or_else(|| dir.join(id.as_str()))
}

/// Where ledgers are moved before they are deleted.
const REMOVED: &str = "removed";

/// Where the ledgers of removed channels stay until the operator discards them.
const SET_ASIDE: &str = "set-aside";
