//! Stores the vote keys of a group's members on disk.
//!
//! Proofs in journals and checkpoints hold votes of members that may never return. If all others restarted without
//! their keys, none could verify these proofs, and no leader could be replaced. So a key is durable before the replica
//! receives anything that was verified with it.
//!
//! The file is a list of bindings. It needs no checksum: each binding is signed, and one that does not verify is learnt
//! from the others again.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use mod_smart::ReplicaId;
use mod_smart::codec::{Reader, Writer};

use crate::disk::{DirDisk, Disk as _, DiskError};
use crate::keys::vote::VotePublicKey;
use crate::keys::vote_binding::VoteBinding;
use crate::keys::vote_keys::{BindError, VoteKeys};

/// The file that stores the signed statements (bindings) by which the members of one group name their vote keys.
#[derive(Debug)]
pub(crate) struct VoteKeyStore {
    folder: PathBuf,
    keyring: Arc<VoteKeys>,
    /// The valid bindings that the file held at the start. They are written again byte for byte, because a replica
    /// signs its own binding anew at each start, and a start that fails must leave the file as it was.
    found: Vec<VoteBinding>,
    /// How many bindings the file holds. The keyring only grows, so equal counts mean that the file is up to date.
    stored: AtomicUsize,
    writing: Mutex<()>,
}

impl VoteKeyStore {
    /// Loads the bindings that are stored in the group's folder into `keyring`.
    pub(crate) fn open(group: &Path, keyring: Arc<VoteKeys>) -> Result<Self, DiskError> {
        let folder = group.join(FOLDER);
        let mut found = Vec::new();
        for binding in read(&folder)? {
            match keyring.bind(&binding) {
                Ok(()) | Err(BindError::Conflict(_)) => found.push(binding),
                Err(error) => tracing::warn!(folder = %folder.display(), %error, "a stored vote key is damaged"),
            }
        }
        // Write the file at every start: what was read may not have reached the disk, and the replica's own binding
        // must be there for the next start even if no other member is ever heard.
        let store = Self { folder, keyring, found, stored: AtomicUsize::new(0), writing: Mutex::default() };
        store.write().map(|()| store)
    }

    /// Writes the file of vote keys if the keyring has learnt new ones, so that all are durable. Returns false if the
    /// node is stopping.
    pub(crate) async fn keep(self: &Arc<Self>) -> Result<bool, DiskError> {
        if self.is_kept() {
            return Ok(true);
        }
        let store = Arc::clone(self);
        tokio::task::spawn_blocking(move || store.write().map(|()| true)).await.unwrap_or(Ok(false))
    }

    fn is_kept(&self) -> bool {
        self.stored.load(Ordering::Acquire) >= self.keyring.binding_count()
    }

    fn write(&self) -> Result<(), DiskError> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_kept() {
            return Ok(());
        }
        let (bindings, mut writer) = (self.keyring.bindings(), Writer::with_capacity(1024));
        for binding in &bindings {
            let is_same = |it: &&VoteBinding| (it.replica, it.vote_key) == (binding.replica, binding.vote_key);
            self.found.iter().find(is_same).unwrap_or(binding).encode(&mut writer);
        }
        DirDisk::open(&self.folder)?.replace(FILE, NEW, &writer.finish())?;
        self.stored.store(bindings.len(), Ordering::Release);
        Ok(())
    }
}

/// The vote keys that the pinned key of `replica` has signed for, according to the file in the folder `group`, which
/// may be any group's. A replica that announces a second vote key counts as faulty for the rest of the group's life, so
/// it should compare its key with these first. Blocks the thread.
pub fn stored_vote_keys(group: &Path, keyring: &VoteKeys, replica: ReplicaId) -> io::Result<Vec<VotePublicKey>> {
    // Read without the folder's lock, which a running group needs for writing. The file is replaced atomically.
    let mut bytes = Vec::new();
    match File::open(group.join(FOLDER).join(FILE)) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(Vec::new()),
        file => file?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?,
    };
    let own = decode(bytes).into_iter().filter(|binding| keyring.has_signed(replica, binding));
    Ok(own.map(|binding| binding.vote_key).collect())
}

fn read(folder: &Path) -> Result<Vec<VoteBinding>, DiskError> {
    let disk = DirDisk::open(folder)?;
    if !disk.list()?.iter().any(|name| name == FILE) {
        return Ok(Vec::new());
    }
    let file = disk.open(FILE)?;
    let mut bytes = vec![0; file.len()?.min(FILE_BYTES_MAX) as usize];
    file.read_at(0, &mut bytes)?;
    Ok(decode(bytes))
}

fn decode(bytes: Vec<u8>) -> Vec<VoteBinding> {
    let mut reader = Reader::new(bytes.into());
    std::iter::from_fn(|| VoteBinding::decode(&mut reader).ok()).collect()
}

const FOLDER: &str = "vote-keys";
const FILE: &str = "bindings";
const NEW: &str = "bindings.new";

/// The most bytes that are read of the bindings file. Two bindings for each member of the largest group take a small
/// part of this.
const FILE_BYTES_MAX: u64 = 1 << 20;
