//! The durable record of which channels the administrator has joined.
//!
//! It holds each join block, and a mark for each removal that has begun. Both are written before the request is
//! answered.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use arc_swap::ArcSwap;
use blockcutter::Level;
use bytes::Bytes;
use channel_life::notes::{Left, Mark, Note, Notes};
use fabric_channel::recovery::Hash;
use fabric_proto::ChannelId;
use mod_smart::GroupId;
use replica_host::disk::{DirDisk, Disk, DiskError, OverlayDisk, presence};

/// The folder of join blocks: `<channel>.block`, and `<channel>.removing` from the moment a removal begins until
/// nothing of the channel is left. Beside them `<channel>.taken-over` says what became of a chain of Fabric's own
/// orderer, and `<channel>.left` which groups the channel has left. `FENCED` and `SIGNED` hold what a
/// [recovery](crate::commands::recovery) has committed the node to, `LEVEL` its operator's consent, and `NOTES` its
/// other [`Notes`].
#[derive(Debug)]
pub(crate) struct JoinStore {
    disk: Arc<dyn Disk>,
    /// Serialises writes, because channels are prepared in parallel and all files share one temporary name.
    writing: Mutex<()>,
    notes: ArcSwap<Notes>,
    /// The join blocks that a standalone frontend's settings name. They are not stored, so each counts only while the
    /// settings name it.
    configured: BTreeMap<ChannelId, Bytes>,
}

/// What the folder `joined` held when the node started.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredJoins {
    /// Channels with their join blocks.
    pub(crate) joined: Vec<(ChannelId, Bytes)>,
    /// Channels whose removal has to be finished.
    pub(crate) removing: Vec<ChannelId>,
}

impl JoinStore {
    pub(crate) fn open(dir: &Path) -> Result<(Self, StoredJoins), DiskError> {
        Self::over(Arc::new(DirDisk::open(dir)?))
    }

    /// Takes the lock that a running node holds, unless none has run with this data folder yet.
    pub(crate) fn lock_if_used(data_dir: &Path) -> anyhow::Result<Option<DirDisk>> {
        let joined = data_dir.join(JOINED);
        Self::is_used(&joined)?.then(|| DirDisk::open(joined)).transpose().map_err(|error| {
            let is_busy = error.source.kind() == ErrorKind::ResourceBusy;
            let remedy = "another node, or a command such as `orderer verify`, uses the data folder; let it end, and \
                          never delete the lock";
            if is_busy { anyhow::Error::from(error).context(remedy) } else { error.into() }
        })
    }

    fn over(disk: Arc<dyn Disk>) -> Result<(Self, StoredJoins), DiskError> {
        let (mut joins, mut notes) = (StoredJoins::default(), Notes::default());
        for name in disk.list()? {
            match parse(&name) {
                Some((channel, State::Joined)) => joins.joined.push((channel, read(&*disk, &name)?)),
                Some((channel, State::Removing)) => joins.removing.push(channel),
                Some((_, State::Marked | State::Left)) => {}
                None if [FENCED, SIGNED, LEVEL].contains(&&*name) || name.starts_with(crate::keys::VOTE_KEY_RECORD) => {
                }
                None if name == NOTES => notes = read_notes(&read(&*disk, NOTES)?),
                None if name == NEW => disk.remove(NEW)?,
                None => tracing::warn!(name, "a file that is no join block lies in the folder of joined channels"),
            }
        }
        Ok((
            Self { disk, writing: Mutex::default(), notes: ArcSwap::from_pointee(notes), configured: BTreeMap::new() },
            joins,
        ))
    }

    /// Has a node or a command ever opened the folder `joined` at `dir`? In every release that leaves the lock file,
    /// which stays when all channels are removed. An empty volume or its mount point has at most folders and hidden
    /// files.
    pub(crate) fn is_used(dir: &Path) -> Result<bool, DiskError> {
        for name in presence::names(dir)? {
            if !presence::is_foreign(&name) && !presence::is_dir(&dir.join(name))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Has an administrator joined this channel in the store at `dir`, or begun to remove it?
    pub(crate) fn has(dir: &Path, channel: &ChannelId) -> bool {
        [State::Joined, State::Removing].iter().any(|state| presence::may_exist(&dir.join(file_name(channel, *state))))
    }

    /// Fails if the join block stored for `channel` belongs to another channel, `named`.
    pub(crate) fn check_name(channel: &str, named: &ChannelId) -> anyhow::Result<()> {
        anyhow::ensure!(
            named.as_str() == channel,
            "joined/{channel}.block is a block of channel {named}. If it is a copy, move it and any ledger/{channel} out \
             of the data folder, or else put the right block there. Then start the node again"
        );
        Ok(())
    }

    /// Reads the file `NOTES` in the folder `joined` at `dir`, which may be in use. An unreadable file gives no notes;
    /// opening the store reports that error.
    pub(crate) fn notes_in(dir: &Path) -> Notes {
        std::fs::read(dir.join(NOTES)).map(|bytes| read_notes(&bytes)).unwrap_or_default()
    }

    /// Takes these channels as joined too.
    pub(crate) fn with_configured(self, configured: BTreeMap<ChannelId, Bytes>) -> Self {
        Self { configured, ..self }
    }

    /// The notes that are durable.
    pub(crate) fn notes(&self) -> Arc<Notes> {
        self.notes.load_full()
    }

    /// Adds notes to the stored ones. They are durable when this returns.
    pub(crate) fn note(&self, more: impl IntoIterator<Item = Note>) -> Result<(), DiskError> {
        let news: Vec<Note> = more.into_iter().filter(|note| !self.notes.load().has(note)).collect();
        if news.is_empty() {
            return Ok(());
        }
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut notes = Notes::clone(&self.notes.load());
        news.into_iter().for_each(|note| notes.add(note));
        self.disk.replace(NOTES, NEW, notes.to_string().as_bytes())?;
        self.notes.store(Arc::new(notes));
        Ok(())
    }

    /// Keeps the join block of a channel. Durable when this returns.
    pub(crate) fn keep(&self, channel: &ChannelId, block: &[u8]) -> Result<(), DiskError> {
        self.write(&file_name(channel, State::Joined), block)
    }

    /// Records how far the takeover of a channel from Fabric's orderer has come. Durable when this returns.
    pub(crate) fn mark(&self, channel: &ChannelId, mark: Mark) -> Result<(), DiskError> {
        self.write(&file_name(channel, State::Marked), mark.to_string().as_bytes())
    }

    /// Notes which groups a channel has left. Durable when this returns.
    pub(crate) fn note_left(&self, channel: &ChannelId, left: &Left) -> Result<(), DiskError> {
        self.write(&file_name(channel, State::Left), left.to_string().as_bytes())
    }

    /// Which groups a channel has left.
    pub(crate) fn left(&self, channel: &ChannelId) -> Result<Left, DiskError> {
        let noted = self.read_if_any(&file_name(channel, State::Left))?.unwrap_or_default();
        Ok(Left::parse(&String::from_utf8_lossy(&noted)))
    }

    /// The level to which the operator has consented by command. If the file is unreadable, `status` asks for it again.
    pub(crate) fn consent(&self) -> Option<Level> {
        let level = String::from_utf8_lossy(&self.read_if_any(LEVEL).ok()??).trim().parse().ok()?;
        Some(Level(level).clamp(Level::FIRST, Level::HIGHEST))
    }

    /// Records the operator's consent to a level. Durable when this returns.
    pub(crate) fn note_consent(&self, level: Level) -> Result<(), DiskError> {
        self.write(LEVEL, format!("{level}\n").as_bytes())
    }

    /// The groups that this node has given up for good, by their ids under plain settings.
    pub(crate) fn fenced(&self) -> anyhow::Result<BTreeSet<GroupId>> {
        Ok(self.read_hashes(FENCED)?.into_iter().map(|[id]| GroupId(id)).collect())
    }

    /// Adds groups to the fenced ones. They are durable when this returns.
    pub(crate) fn note_fenced(&self, groups: impl Iterator<Item = GroupId>) -> anyhow::Result<()> {
        self.add_hashes(FENCED, groups.map(|group| [group.0]))
    }

    /// The hashes of the blocks that this node has signed in disaster recoveries, each keyed by the hash of the
    /// previous block.
    pub(crate) fn signed(&self) -> anyhow::Result<BTreeMap<Hash, Hash>> {
        Ok(self.read_hashes(SIGNED)?.into_iter().map(|[previous, hash]| (previous, hash)).collect())
    }

    /// Records blocks that this node signs in a disaster recovery, each as its previous hash and its own. Durable when
    /// this returns.
    pub(crate) fn note_signed(&self, links: impl Iterator<Item = (Hash, Hash)>) -> anyhow::Result<()> {
        self.add_hashes(SIGNED, links.map(<[Hash; 2]>::from))
    }

    /// Fails if the files `FENCED` and `SIGNED`, which record what recoveries have committed the node to, cannot be
    /// read. `disk` should keep changes in memory.
    pub(crate) fn check_promises(disk: Arc<dyn Disk>) -> anyhow::Result<()> {
        let (store, _) = Self::over(disk)?;
        store.fenced().and_then(|_| store.signed()).map(drop)
    }

    /// Merges the files `FENCED` and `SIGNED` of another folder `joined` of this node, such as a backup, into ours.
    /// Either may be the newer one.
    pub(crate) fn keep_promises_of(&self, dir: &Path) -> anyhow::Result<()> {
        let (other, _) = Self::over(Arc::new(OverlayDisk::open(dir)?))?;
        let (fenced, signed) = (other.fenced()?, other.signed()?);
        if !fenced.is_empty() {
            self.note_fenced(fenced.into_iter())?;
        }
        if signed.is_empty() { Ok(()) } else { self.note_signed(signed.into_iter()) }
    }

    /// Reads a file whose lines have `N` hashes in hexadecimal. A damaged file is an error, so that the node never
    /// forgets what it has committed to.
    fn read_hashes<const N: usize>(&self, name: &str) -> anyhow::Result<BTreeSet<[Hash; N]>> {
        let noted = self.read_if_any(name)?.unwrap_or_default();
        let hash = |word: &str| Hash::try_from(hex::decode(word).ok()?).ok();
        let line = |line: &str| line.split(' ').map(hash).collect::<Option<Vec<_>>>()?.try_into().ok();
        let lines: Option<_> = String::from_utf8_lossy(&noted).lines().map(line).collect();
        lines.with_context(|| {
            format!(
                "joined/{name} in the data folder is damaged: copy it only from a consenter that has signed the same \
                 proposals (docs/disaster-recovery.md#when-something-goes-wrong)"
            )
        })
    }

    fn add_hashes<const N: usize>(&self, name: &str, more: impl Iterator<Item = [Hash; N]>) -> anyhow::Result<()> {
        let mut lines = self.read_hashes(name)?;
        lines.extend(more);
        let text: String = lines.into_iter().map(|line| line.map(hex::encode).join(" ") + "\n").collect();
        Ok(self.write(name, text.as_bytes())?)
    }

    fn read_if_any(&self, name: &str) -> Result<Option<Bytes>, DiskError> {
        match read(&*self.disk, name) {
            Err(error) if error.source.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    /// How far the takeover of this channel from Fabric's orderer has come. `None` if there was no takeover.
    pub(crate) fn marked(&self, channel: &ChannelId) -> Result<Option<Mark>, DiskError> {
        let Some(bytes) = self.read_if_any(&file_name(channel, State::Marked))? else { return Ok(None) };
        Ok(Some(Mark::parse(&String::from_utf8_lossy(&bytes))))
    }

    /// Like [`Self::marked`], for the folder `joined` at `dir`, which may be in use.
    pub(crate) fn marked_in(dir: &Path, channel: &ChannelId) -> anyhow::Result<Option<Mark>> {
        let file = dir.join(file_name(channel, State::Marked));
        if !presence::exists(&file)? {
            return Ok(None);
        }
        let bytes = std::fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        Ok(Some(Mark::parse(&String::from_utf8_lossy(&bytes))))
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        self.disk.replace(name, NEW, bytes)
    }

    /// The join block of a channel.
    pub(crate) fn read(&self, channel: &ChannelId) -> Result<Bytes, DiskError> {
        match (read(&*self.disk, &file_name(channel, State::Joined)), self.configured.get(channel)) {
            (Err(error), Some(block)) if error.source.kind() == ErrorKind::NotFound => Ok(block.clone()),
            (stored, _) => stored,
        }
    }

    /// Notes that a channel is being removed: after a crash nothing goes on with it but the removal.
    pub(crate) fn begin_removal(&self, channel: &ChannelId) -> Result<(), DiskError> {
        let removing = file_name(channel, State::Removing);
        match self.disk.rename(&file_name(channel, State::Joined), &removing) {
            Err(error) if error.source.kind() == ErrorKind::NotFound => self.write(&removing, &[]),
            renamed => renamed.and_then(|()| self.disk.sync_names()),
        }
    }

    /// Deletes the channel's join block, and keeps its other files.
    pub(crate) fn forget(&self, channel: &ChannelId) -> Result<(), DiskError> {
        self.disk.remove(&file_name(channel, State::Joined))?;
        self.disk.sync_names()
    }

    /// Deletes the marker of a removal, once nothing of the channel is left.
    pub(crate) fn end_removal(&self, channel: &ChannelId) -> Result<(), DiskError> {
        self.disk.remove(&file_name(channel, State::Removing))?;
        self.disk.sync_names()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Joined,
    Removing,
    Marked,
    Left,
}

/// File names have at most 255 bytes and channel names 249, so the longest names get shorter suffixes.
fn file_name(channel: &ChannelId, state: State) -> String {
    let (usual, short) = match state {
        State::Joined => (JOINED_ENDING, JOINED_ENDING),
        State::Removing => (REMOVING, REMOVING_SHORT),
        State::Marked => (MARKED, MARKED_SHORT),
        State::Left => (LEFT, LEFT),
    };
    let is_long = channel.as_str().len() + usual.len() > FILE_NAME_BYTES_MAX;
    format!("{channel}{}", if is_long { short } else { usual })
}

fn parse(name: &str) -> Option<(ChannelId, State)> {
    let states = [
        (JOINED_ENDING, State::Joined),
        (REMOVING, State::Removing),
        (REMOVING_SHORT, State::Removing),
        (MARKED, State::Marked),
        (MARKED_SHORT, State::Marked),
        (LEFT, State::Left),
    ];
    let (channel, state) = states.iter().find_map(|(suffix, state)| Some((name.strip_suffix(suffix)?, *state)))?;
    Some((ChannelId::new(channel).ok()?, state))
}

fn read_notes(bytes: &[u8]) -> Notes {
    let text = String::from_utf8_lossy(bytes);
    let (notes, damaged) = Notes::parse(&text);
    if !damaged.is_empty() {
        tracing::warn!(lines = damaged.len(), "joined/{NOTES} in the data folder has damaged lines; check the disk");
    }
    notes
}

fn read(disk: &dyn Disk, name: &str) -> Result<Bytes, DiskError> {
    let file = disk.open(name)?;
    let mut bytes = vec![0; usize::try_from(file.len()?).unwrap_or(usize::MAX)];
    file.read_at(0, &mut bytes)?;
    Ok(bytes.into())
}

// No channel name holds a capital letter, so no channel has a file of these names.
const NEW: &str = "NEW";
const FENCED: &str = "FENCED";
const SIGNED: &str = "SIGNED";
pub(crate) const NOTES: &str = "NOTES";
const LEVEL: &str = "LEVEL";
const JOINED_ENDING: &str = ".block";
const REMOVING: &str = ".removing";
const MARKED: &str = ".taken-over";
const LEFT: &str = ".left";
const REMOVING_SHORT: &str = ".gone";
const MARKED_SHORT: &str = ".taken";
const FILE_NAME_BYTES_MAX: usize = 255;

/// The folder of join blocks, within the data folder.
pub(crate) const JOINED: &str = "joined";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use replica_host::disk::MemDisk;

    use super::*;

    fn id(name: &str) -> ChannelId {
        ChannelId::new(name).unwrap()
    }

    fn reopen(disk: &MemDisk) -> StoredJoins {
        JoinStore::over(Arc::new(disk.clone())).unwrap().1
    }

    #[test]
    fn what_was_kept_is_there_after_a_loss_of_power_and_a_removal_goes_on_where_it_stopped() {
        let disk = MemDisk::default();
        let (store, joins) = JoinStore::over(Arc::new(disk.clone())).unwrap();
        assert_eq!(joins, StoredJoins::default());
        store.keep(&id("ch"), b"one").unwrap();
        store.keep(&id("a.removing"), b"two").unwrap();
        let joined = vec![(id("a.removing"), Bytes::from_static(b"two")), (id("ch"), Bytes::from_static(b"one"))];
        assert_eq!(reopen(&disk), StoredJoins { joined: joined.clone(), removing: Vec::new() });
        store.begin_removal(&id("ch")).unwrap();
        assert_eq!(reopen(&disk), StoredJoins { joined: joined[..1].to_vec(), removing: vec![id("ch")] });
        store.end_removal(&id("ch")).unwrap();
        assert_eq!(reopen(&disk), StoredJoins { joined: joined[..1].to_vec(), removing: Vec::new() });
        store.forget(&id("a.removing")).unwrap();
        assert_eq!(reopen(&disk), StoredJoins::default());
    }

    #[test]
    fn what_became_of_a_chain_that_was_found_outlives_the_channel() {
        let disk = MemDisk::default();
        let (store, _) = JoinStore::over(Arc::new(disk.clone())).unwrap();
        assert_eq!(store.marked(&id("ch")).unwrap(), None);
        for mark in [Mark::Asking(0), Mark::Asking(u64::MAX), Mark::Open(7), Mark::Spent] {
            store.mark(&id("ch"), mark).unwrap();
            assert_eq!(store.marked(&id("ch")).unwrap(), Some(mark));
        }
        store.keep(&id("ch"), b"one").unwrap();
        store.begin_removal(&id("ch")).unwrap();
        store.end_removal(&id("ch")).unwrap();
        assert_eq!(reopen(&disk), StoredJoins::default());
        assert_eq!(store.marked(&id("ch")).unwrap(), Some(Mark::Spent));
        assert_eq!(store.marked(&id("h")).unwrap(), None);
    }

    #[test]
    fn what_a_channel_has_left_outlives_it() {
        let disk = MemDisk::default();
        let (store, _) = JoinStore::over(Arc::new(disk.clone())).unwrap();
        assert_eq!(store.left(&id("ch")).unwrap(), Left::default());
        let groups = Left::parse("a 1\na 2\n");
        store.note_left(&id("ch"), &groups).unwrap();
        store.keep(&id("ch"), b"one").unwrap();
        store.begin_removal(&id("ch")).unwrap();
        store.end_removal(&id("ch")).unwrap();
        assert_eq!((reopen(&disk), store.left(&id("ch")).unwrap()), (StoredJoins::default(), groups));
    }

    #[test]
    fn what_is_noted_of_many_channels_at_once_is_all_there() {
        let disk = MemDisk::default();
        let (store, _) = JoinStore::over(Arc::new(disk.clone())).unwrap();
        let note = |number: u32| Left::parse(&format!("group {number}"));
        std::thread::scope(|scope| {
            for number in 0..16 {
                let store = &store;
                scope.spawn(move || {
                    (0..20).for_each(|_| store.note_left(&id(&format!("ch{number}")), &note(number)).unwrap())
                });
            }
        });
        (0..16).for_each(|number| assert_eq!(store.left(&id(&format!("ch{number}"))).unwrap(), note(number)));
    }

    #[test]
    fn the_longest_name_of_a_channel_fits_a_file_system() {
        let folder = tempfile::tempdir().unwrap();
        let (store, _) = JoinStore::open(folder.path()).unwrap();
        let longest = id(&"a".repeat(ChannelId::BYTES_MAX));
        store.keep(&longest, b"one").unwrap();
        store.mark(&longest, Mark::Open(7)).unwrap();
        store.note_left(&longest, &Left::default()).unwrap();
        assert_eq!(store.marked(&longest).unwrap(), Some(Mark::Open(7)));
        store.begin_removal(&longest).unwrap();
        drop(store);
        let (store, joins) = JoinStore::open(folder.path()).unwrap();
        assert_eq!(joins, StoredJoins { joined: Vec::new(), removing: vec![longest.clone()] });
        store.end_removal(&longest).unwrap();
        drop(store);
        assert_eq!(JoinStore::open(folder.path()).unwrap().1, StoredJoins::default());
    }

    #[test]
    fn a_join_block_that_was_not_written_to_its_end_was_never_joined() {
        let disk = MemDisk::default();
        disk.create(NEW).unwrap().write_at(0, b"half").unwrap();
        assert_eq!(reopen(&disk), StoredJoins::default());
        assert!(disk.list().unwrap().is_empty());
    }
}
