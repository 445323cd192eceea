//! Reads and writes the data folder of a node.
//!
//! ```text
//! memberships    the lineage: format u32 | memberships | CRC-32C
//! folder         what it stores about itself: format u32 | id | the membership that it has begun u64 | CRC-32C
//! started        the last membership whose replica has run here: format u32 | number u64 | CRC-32C
//! founding-N/    the state with which membership N begins, as a checkpoint
//! group-N/       the journal and the checkpoints of the replica under membership N
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use mod_smart::checkpoint::split_chunks;
use mod_smart::codec::{CodecError, Reader};
use mod_smart::{InstanceId, Manifest};
use replica_host::checkpoint::{CheckpointStore, SharedCheckpoint};
use replica_host::disk::{DirDisk, Disk, presence, private, unknown_format};
use replica_host::journal::{Format, JournalOptions, owner};
use replica_host::replica::{CHECKPOINTS, past};
use replica_host::work_pool::blocking::spawn_blocking;
use service_protocol::executor::Image;
use service_protocol::folder::{Folder, FolderId};
use service_protocol::membership::Membership;
use service_protocol::succession::Lineage;

use crate::error::Error;
use crate::files::is_empty_folder;
use crate::key::random;

/// A node's data folder, locked against other processes. The methods block.
#[derive(Clone, Debug)]
pub(super) struct Store(Arc<DirDisk>);

/// The state with which a membership begins, stored on the disk so that other nodes can fetch it.
#[derive(Debug)]
pub(super) struct StoredFounding {
    pub(super) membership: u64,
    pub(super) manifest: Manifest,
    checkpoints: CheckpointStore,
}

/// The state with which a membership begins.
pub(super) enum FoundingState {
    InMemory(Image),
    /// A state in the data folder, read only if the replica has no checkpoint. Otherwise a start would hold two states.
    Stored(Arc<StoredFounding>),
}

impl FoundingState {
    /// The state with which the membership begins, read from the data folder if necessary. May block.
    pub(super) fn image(&self) -> Result<Image, Error> {
        let founding = match self {
            Self::InMemory(image) => return Ok(image.clone()),
            Self::Stored(founding) => founding,
        };
        let chunks = (0..).map_while(|index| founding.checkpoints.read_chunk(INSTANCE, index).transpose());
        image_of(chunks.collect::<Result<_, _>>().map_err(Error::node)?)
    }
}

/// Decodes the chunks of the state with which a membership begins. The result's pages share the chunks' memory.
pub(super) fn image_of(chunks: Vec<Bytes>) -> Result<Image, Error> {
    let (_, pieces) = split_chunks(chunks).map_err(Error::node)?;
    Image::decode(pieces).map_err(Error::node)
}

impl StoredFounding {
    pub(super) fn chunk(&self, index: u32) -> Option<Bytes> {
        let chunk = self.checkpoints.read_chunk(INSTANCE, index);
        chunk.inspect_err(|error| tracing::error!(%error, "cannot read the founding state for another node")).ok()?
    }
}

impl Store {
    pub(super) fn open(dir: &Path) -> Result<Self, Error> {
        // Tighten the permissions only of the library's own files, because the service may keep files in the data
        // folder too.
        let is_ours = |name: &str| {
            [GROUP, FOUNDING].iter().any(|start| name.starts_with(start))
                || [LINEAGE, FOLDER, STARTED, "lock"].contains(&name)
        };
        private::tighten(dir, is_ours);
        Ok(Self(Arc::new(DirDisk::open(dir).map_err(Error::node)?)))
    }

    /// Reads the stored memberships and merges `given` into them: see [`Lineage::resume`].
    pub(super) fn lineage(&self, given: &Membership) -> Result<Lineage, Error> {
        let stored = self.read(LINEAGE, Lineage::decode, "remove it, and start with the newest membership")?;
        Lineage::resume(stored, given).map_err(|contradiction| {
            let remedy = "Start with the unchanged membership; an administrator changes it with a request";
            Error::config(format_args!("{}: {contradiction}. {remedy}", self.0.root().display()))
        })
    }

    pub(super) fn write_lineage(&self, lineage: &Lineage) -> Result<(), Error> {
        self.write(LINEAGE, &lineage.encode())
    }

    /// Reads the file `folder`, with the data folder's random id. If the file is missing, creates it with a new id.
    pub(super) fn folder(&self) -> Result<Folder, Error> {
        if let Some(folder) = self.read(FOLDER, Folder::decode, "remove it, and start again")? {
            return Ok(folder);
        }
        let folder = Folder::new(FolderId(random()?));
        self.write_folder(folder).map(|()| folder)
    }

    pub(super) fn write_folder(&self, folder: Folder) -> Result<(), Error> {
        self.write(FOLDER, &folder.encode())
    }

    /// Fails if the data folder lacks the memberships, the journal or the checkpoints of a replica that has run here.
    /// The replica would otherwise set its journal aside or begin a new one, and a quorum of such replicas would begin
    /// the membership a second time.
    pub(super) fn check_parts(&self, lineage: &Lineage) -> Result<(), Error> {
        let (root, newest) = (self.0.root(), lineage.newest().number());
        let Some(started) = self.started()?.filter(|started| *started >= newest) else { return Ok(()) };
        let missing = |part: &Path| {
            Error::node(format_args!(
                "{} is missing or empty, although this member has run in membership {started}. Mount it or put it \
                 back. If it is lost at this member alone, remove {}, and the others repair the member",
                part.display(),
                root.join(STARTED).display()
            ))
        };
        if started > newest {
            return Err(missing(&root.join(LINEAGE)));
        }
        for part in self.parts(started) {
            if is_empty_folder(&part)? {
                return Err(missing(&part));
            }
        }
        Ok(())
    }

    /// Records in the file `started` that the replica of this membership has made its folders, so that a later start
    /// notices if they are missing.
    pub(super) fn note_start(&self, membership: u64) -> Result<(), Error> {
        if self.started()? >= Some(membership) {
            return Ok(());
        }
        // Sync the journal and checkpoint folders first, because one may hold only its lock file so far, and a loss of
        // power must not leave it empty.
        for part in self.parts(membership) {
            DirDisk::open_shared(part).and_then(|disk| disk.sync_names()).map_err(Error::node)?;
        }
        self.write(STARTED, &membership.to_be_bytes())
    }

    /// Whether the group of this membership is known to have made a decision. The proof is the note in the journal's
    /// folder that names the journal's owner. It is written with the first decision, and stays when the journal is set
    /// aside. That the replica has started would prove nothing: the members of a new group may restart before they have
    /// founded it.
    pub(super) fn has_decided(&self, membership: u64) -> Result<bool, Error> {
        let dir = self.group_dir(membership).join(JOURNAL);
        if !presence::exists(&dir).map_err(Error::node)? {
            return Ok(false);
        }
        Ok(DirDisk::open_shared(dir).and_then(|disk| owner::of(&disk)).map_err(Error::node)?.is_some())
    }

    fn started(&self) -> Result<Option<u64>, Error> {
        self.read(STARTED, |bytes| Reader::new(bytes).u64(), "remove it, and start again")
    }

    fn parts(&self, membership: u64) -> [PathBuf; 2] {
        [JOURNAL, CHECKPOINTS].map(|name| self.group_dir(membership).join(name))
    }

    /// Reads and decodes a small file, if it exists. `remedy` is the advice in the error for a damaged file.
    fn read<T>(
        &self,
        name: &str,
        decode: fn(Bytes) -> Result<T, CodecError>,
        remedy: &str,
    ) -> Result<Option<T>, Error> {
        let path = self.0.root().join(name);
        let bytes = match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|cause| Error::node(format_args!("cannot read {}: {cause}", path.display())))?,
        };
        let intact = bytes.split_last_chunk().filter(|(content, sum)| crc32c::crc32c(content).to_be_bytes() == **sum);
        let Some((content, _)) = intact else {
            return Err(Error::node(format_args!("{} is damaged: {remedy}", path.display())));
        };
        let value = content.strip_prefix(&FORMAT).and_then(|rest| decode(rest.to_vec().into()).ok());
        value.map(Some).ok_or_else(|| Error::node(unknown_format(path, "data folder")))
    }

    fn write(&self, name: &str, content: &[u8]) -> Result<(), Error> {
        let mut bytes = [&FORMAT[..], content].concat();
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        self.0.replace(name, &format!("{name}.new"), &bytes).map_err(Error::node)
    }

    /// Gives the replica of this membership a journal with which it votes at once: see [`past::begin_as_new`].
    pub(super) fn begin_as_new(&self, membership: &Membership) -> Result<(), Error> {
        let disk = DirDisk::open(self.group_dir(membership.number()).join(JOURNAL)).map_err(Error::node)?;
        let options = JournalOptions { format: Format::Plain, ..JournalOptions::default() };
        past::begin_as_new(&(Arc::new(disk) as Arc<dyn Disk>), membership.view().group(), options).map_err(Error::node)
    }

    /// Removes the checkpoints after the newest that a quorum has signed. The journal has all decisions since that one.
    pub(super) fn drop_unconfirmed_checkpoints(&self, membership: &Membership) -> Result<(), Error> {
        let dir = self.group_dir(membership.number()).join(CHECKPOINTS);
        if !presence::exists(&dir).map_err(Error::node)? {
            return Ok(());
        }
        let disk = Arc::new(DirDisk::open(dir).map_err(Error::node)?);
        let (store, ..) = CheckpointStore::open_shared(disk.clone(), membership.view().group()).map_err(Error::node)?;
        let is_unconfirmed = |name: &String| {
            let instance = name.strip_prefix("checkpoint-").and_then(|number| number.parse().ok());
            instance.map(InstanceId) > store.stable_instance()
        };
        // Remove the newest first, since each checkpoint may take chunks from older ones.
        let mut names: Vec<String> = disk.list().map_err(Error::node)?.into_iter().filter(is_unconfirmed).collect();
        names.sort_unstable();
        names.iter().rev().try_for_each(|name| disk.remove(name)).map_err(Error::node)?;
        tracing::info!(checkpoints = names.len(), "dropped the checkpoints that no quorum has signed");
        Ok(())
    }

    pub(super) fn group_dir(&self, membership: u64) -> PathBuf {
        self.0.root().join(format!("{GROUP}{membership}"))
    }

    /// The stored state with which this membership begins, unless it is missing or damaged.
    pub(super) fn read_founding(&self, membership: &Membership) -> Result<Option<StoredFounding>, Error> {
        if !presence::exists(&self.founding_dir(membership)).map_err(Error::node)? {
            return Ok(None);
        }
        let (checkpoints, manifest) = self.open_founding(membership)?;
        Ok(manifest.map(|manifest| StoredFounding { membership: membership.number(), manifest, checkpoints }))
    }

    pub(super) fn write_founding(&self, image: &Image) -> Result<StoredFounding, Error> {
        let (checkpoints, _) = self.open_founding(image.membership())?;
        let checkpoint = SharedCheckpoint { instance: INSTANCE, sessions: Bytes::new(), application: image.encode() };
        let manifest = checkpoints.save_shared(&checkpoint).map_err(Error::node)?;
        checkpoints.release_memory();
        Ok(StoredFounding { membership: image.membership().number(), manifest, checkpoints })
    }

    /// Opens the folder with a membership's initial state, and verifies that state if there is one. Only its manifest
    /// (size and chunk digests) stays in memory.
    fn open_founding(&self, membership: &Membership) -> Result<(CheckpointStore, Option<Manifest>), Error> {
        let disk = DirDisk::open_shared(self.founding_dir(membership)).map_err(Error::node)?;
        let (checkpoints, opened, _) =
            CheckpointStore::open_shared(Arc::new(disk), membership.view().group()).map_err(Error::node)?;
        checkpoints.release_memory();
        Ok((checkpoints, opened.newest.map(|found| found.manifest)))
    }

    fn founding_dir(&self, membership: &Membership) -> PathBuf {
        self.0.root().join(format!("{FOUNDING}{}", membership.number()))
    }

    /// Removes the folders `{prefix}N` for all membership numbers `N` below this one: either their initial states, or
    /// their journals and checkpoints.
    pub(super) fn remove_before(&self, prefix: &str, membership: u64) {
        let is_before = |name: &str| name.strip_prefix(prefix)?.parse().ok().filter(|it: &u64| *it < membership);
        for entry in std::fs::read_dir(self.0.root()).into_iter().flatten().flatten() {
            if entry.file_name().to_str().and_then(is_before).is_some()
                && let Err(error) = std::fs::remove_dir_all(entry.path())
            {
                tracing::warn!(%error, "cannot remove {}, which is no longer needed", entry.path().display());
            }
        }
    }

    /// Runs a method on a thread that may block.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let store = self.clone();
        spawn_blocking(move || work(&store)).await.map_err(Error::node)?
    }
}

pub(super) const FOUNDING: &str = "founding-";
pub(super) const GROUP: &str = "group-";
pub(super) const JOURNAL: &str = "journal";
const LINEAGE: &str = "memberships";
const FOLDER: &str = "folder";
const STARTED: &str = "started";
const FORMAT: [u8; 4] = 1_u32.to_be_bytes();

/// The instance under which a membership's initial state is stored as a checkpoint. The number is arbitrary.
const INSTANCE: InstanceId = InstanceId(1);
