//! The files of a restore: what is taken from a backup, and what must not be run again.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fmt, fs};

use anyhow::{Context as _, ensure};
use block_store::consenter_history::{config_of, last_config};
use block_store::ledger::{Ledger, LedgerOptions};
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use replica_host::disk::{OverlayDisk, presence, private};

use crate::commands::migration::obstacles::{bytes_in, check_space};
use crate::commands::stopped::{read_join_block, say};
use crate::commands::waiting::tell;
use crate::config::{Config, group_folders};
use crate::data_folder::export_mark::is_export;
use crate::data_folder::join_block::JoinBlock;
use crate::data_folder::owned::check_not_owned;
use crate::data_folder::store::{JOINED, JoinStore};
use crate::data_folder::{journal_folder, sync_dir};

/// A backup of a data folder: it has the subfolder `joined`, and maybe `ledger`.
pub(super) struct Backup {
    dir: PathBuf,
    pub(super) joins: Vec<JoinBlock>,
}

/// The folders of a node's groups and journals, which record its votes.
pub(super) struct Groups(Vec<PathBuf>);

impl Backup {
    pub(super) fn open(dir: &Path, data_dir: &Path) -> anyhow::Result<Self> {
        check_not_owned(dir, data_dir).context("move the backup elsewhere")?;
        let backup = Self::of_stopped_node(dir)?;
        // Refuse an export only if it has no join blocks. After another migration it is a data folder like any other.
        ensure!(
            !backup.joins.is_empty() || !is_export(dir),
            "{} is an export for Fabric's orderer, and no backup: name a copy of `joined` and `ledger`, or leave out --from \
             and give blocks with --join",
            dir.display()
        );
        ensure!(
            !backup.joins.is_empty(),
            "{} holds no joined/*.block: name the folder that `joined` was copied into, or give blocks with --join",
            dir.display()
        );
        let is_in_use = !backup.is_at(data_dir)
            && OverlayDisk::open(&dir.join(JOINED)).is_err_and(|error| error.source.kind() == ErrorKind::ResourceBusy);
        ensure!(!is_in_use, "a node runs on {}: name a copy that was made while it was stopped", dir.display());
        Ok(backup)
    }

    pub(super) fn of_stopped_node(dir: &Path) -> anyhow::Result<Self> {
        let files = entries(&dir.join(JOINED))?.into_iter().filter(|file| is_join_block(file));
        let mut joins = Vec::new();
        for file in files {
            let join = read_join_block(&file)?;
            let id = join.config.channel_id();
            let own = file.with_file_name(format!("{id}.block"));
            if file == own {
                joins.push(join);
            } else {
                ensure!(
                    presence::exists(&own)?,
                    "{} is a block of channel {id}: rename it to {id}.block",
                    file.display()
                );
                say(id, format!("{} is ignored, beside {id}.block", file.display()));
            }
        }
        Ok(Self { dir: dir.to_owned(), joins })
    }

    /// Leaves these channels out of the restore: neither their join blocks nor their ledgers are copied.
    pub(super) fn without(mut self, channels: &[ChannelId]) -> Self {
        self.joins.retain(|join| !channels.contains(join.config.channel_id()));
        self
    }

    fn has_channel_of(&self, file: &Path) -> bool {
        file.file_stem().is_some_and(|name| self.joins.iter().any(|join| name == join.config.channel_id().as_str()))
    }

    fn is_at(&self, dir: &Path) -> bool {
        fs::canonicalize(&self.dir).ok() == fs::canonicalize(dir).ok()
    }

    /// The newest configuration in the ledger, or else that of the join block. The node repairs a ledger that cannot be
    /// read. `collects` is true for a node with the embedded frontend, which alone collects certificates.
    pub(super) fn newest_config(&self, join: &JoinBlock, collects: bool) -> ChannelConfig {
        let dir = self.dir.join(LEDGER).join(join.config.channel_id().as_str());
        let read = || {
            let ledger =
                Ledger::open_mending_on(Arc::new(OverlayDisk::open(&dir).ok()?), &dir, LedgerOptions::default())
                    .ok()?;
            let height = if collects { ledger.certified_height() } else { ledger.height() };
            config_of(&ledger, last_config(&ledger, height.checked_sub(1)?).ok()?).ok()
        };
        read().filter(|it| it.sequence() > join.config.sequence()).unwrap_or_else(|| join.config.clone())
    }

    /// Copies the backup's ledgers, notes and join blocks into the data folder. The join blocks come last, because a
    /// channel counts as joined once its block is there.
    pub(super) fn copy_to(&self, data_dir: &Path, store: &JoinStore) -> anyhow::Result<()> {
        if self.is_at(data_dir) {
            return Ok(());
        }
        store.keep_promises_of(&self.dir.join(JOINED))?;
        let staging = data_dir.join(STAGING);
        if presence::exists(&staging)? {
            fs::remove_dir_all(&staging).with_context(|| format!("cannot delete {}", staging.display()))?;
        }
        for id in self.joins.iter().map(|join| join.config.channel_id()) {
            let (from, to) = (self.dir.join(LEDGER).join(id.as_str()), data_dir.join(LEDGER).join(id.as_str()));
            if presence::is_dir(&from)? && !presence::exists(&to)? {
                check_space(data_dir, bytes_in(&from))?;
                say(id, format!("copying its ledger, {} MiB", bytes_in(&from).div_ceil(1 << 20)));
                files(&from)?.iter().try_for_each(|file| copy_into(file, &staging).map(drop))?;
                sync_dir(&staging)?;
                move_to(&staging, &to)?;
            }
        }
        let mut notes = files(&self.dir.join(JOINED))?;
        notes.retain(|file| !is_join_block(file) || self.has_channel_of(file));
        notes.sort_by_key(|file| is_join_block(file));
        for file in notes {
            let to = data_dir.join(JOINED).join(file.file_name().unwrap_or_default());
            if !presence::exists(&to)? {
                move_to(&copy_into(&file, &staging)?, &to)?;
            }
        }
        drop(fs::remove_dir(&staging));
        sync_dir(data_dir)
    }
}

impl Groups {
    /// Lists the node's journal and group folders in the order in which they are set aside. Journals come first: after
    /// an interruption, a group without its journal counts as lost, whereas a journal alone would be run.
    pub(super) fn of(config: &Config) -> anyhow::Result<Self> {
        journal_folder::check_not_elsewhere(&config.data_dir, config.journal_dir.as_deref())?;
        let places = config.journal_dir.iter().cloned().chain([config.data_dir.join("groups")]);
        let found = places.map(|place| group_folders(&place)).collect::<Result<Vec<_>, _>>()?;
        Ok(Self(found.into_iter().flatten().collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sets the groups and the journals aside. Each stays within its own folder, which may be a separate mount.
    pub(super) fn set_aside(self) -> anyhow::Result<()> {
        let aside = format!("set-aside-{}", SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs());
        for group in &self.0 {
            let place = group.parent().context("a folder without a parent")?;
            let folder = place.join(&aside);
            move_to(group, &folder.join(group.file_name().unwrap_or_default()))?;
            sync_dir(place)?;
            tell(format!("{} is moved to {}: never move it back", group.display(), folder.display()));
        }
        Ok(())
    }
}

impl fmt::Display for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.first().map_or(Ok(()), |group| group.display().fmt(f))
    }
}

fn is_join_block(file: &Path) -> bool {
    file.extension().is_some_and(|it| it == "block")
}

fn entries(dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let all = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        all => all.and_then(|all| all.map(|entry| Ok(entry?.path())).collect()),
    };
    let mut all: Vec<PathBuf> = all.with_context(|| format!("cannot read {}", dir.display()))?;
    all.retain(|path| !path.file_name().is_some_and(presence::is_foreign));
    Ok(all)
}

fn files(dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for file in entries(dir)? {
        if !file.ends_with(LOCK) && presence::find(&file)?.is_some_and(|it| it.is_file()) {
            files.push(file);
        }
    }
    Ok(files)
}

/// Copies a file into `dir` and syncs it. The copy is writable even if the original is not.
fn copy_into(file: &Path, dir: &Path) -> anyhow::Result<PathBuf> {
    let to = dir.join(file.file_name().unwrap_or_default());
    let copy = || {
        private::create_folder(dir)?;
        let mut copy = private::create(&to)?;
        std::io::copy(&mut File::open(file)?, &mut copy)?;
        copy.sync_all()
    };
    copy().with_context(|| format!("cannot copy {} to {}", file.display(), dir.display()))?;
    Ok(to)
}

fn move_to(from: &Path, to: &Path) -> anyhow::Result<()> {
    let dir = to.parent().context("a file without a folder")?;
    let moved = private::create_folder(dir).and_then(|()| fs::rename(from, to));
    moved.with_context(|| format!("cannot move {} to {}", from.display(), to.display()))?;
    sync_dir(dir)
}

const LEDGER: &str = "ledger";
const LOCK: &str = "lock";

/// The folder within the data folder that holds incomplete copies.
const STAGING: &str = "restoring";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn what_the_tar_of_a_mac_adds_to_a_backup_is_no_join_block() {
        let backup = tempfile::tempdir().unwrap();
        fs::create_dir(backup.path().join(JOINED)).unwrap();
        fs::write(backup.path().join(JOINED).join("._ch.block"), "Mac OS X").unwrap();
        assert!(Backup::of_stopped_node(backup.path()).unwrap().joins.is_empty());
    }

    #[test]
    fn a_backup_is_refused_where_the_restore_would_delete_it() {
        let data = tempfile::tempdir().unwrap();
        let backup = data.path().join(STAGING).join("monday");
        fs::create_dir_all(backup.join(JOINED)).unwrap();
        let error = Backup::open(&backup, data.path()).err().unwrap();
        assert!(format!("{error:#}").contains("restoring, which belongs to the node"), "{error:#}");
    }

    #[test]
    fn an_export_is_no_backup() {
        let (export, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::write(export.path().join("made-by-export"), "").unwrap();
        let error = Backup::open(export.path(), data.path()).err().unwrap().to_string();
        assert!(error.contains("is an export for Fabric's orderer, and no backup"), "{error}");
    }

    #[test]
    fn a_group_is_set_aside_without_leaving_the_volume_of_the_groups() {
        let data = tempfile::tempdir().unwrap();
        let groups = data.path().join("groups");
        fs::create_dir_all(groups.join("a".repeat(64))).unwrap();
        Groups(group_folders(&groups).unwrap()).set_aside().unwrap();
        assert!(group_folders(&groups).unwrap().is_empty());
        assert_eq!(entries(data.path()).unwrap(), [groups]);
    }
}
