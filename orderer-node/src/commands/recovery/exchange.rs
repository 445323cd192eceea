//! A channel's part of the folder that operators share or pass on during a disaster recovery. Nothing that is read from
//! it is trusted.
//!
//! Lists of blocks and of signatures are `common.BlockData` messages, so that each is replaced as a whole.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, ensure};
use block_store::ledger::Ledger;
use bytes::Bytes;
use fabric_channel::recovery::Proposal;
use fabric_proto::ChannelId;
use fabric_proto::common::{Block, BlockData, BlockHeader, MetadataSignature};
use prost::Message;
use replica_host::disk::{DirDisk, Disk as _, presence, private};
use sha2::{Digest as _, Sha256};

pub(super) struct Exchange(DirDisk);

/// The files of the operators' folder, with their lengths and times.
pub(super) type Stamp = BTreeSet<(PathBuf, u64, Option<SystemTime>)>;

impl Exchange {
    /// The channels in the operators' folder.
    pub(super) fn channels(folder: &Path) -> anyhow::Result<BTreeSet<ChannelId>> {
        let entries = match fs::read_dir(folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeSet::new()),
            entries => entries.with_context(|| format!("cannot read {}", folder.display()))?,
        };
        let mut channels = BTreeSet::new();
        for entry in entries {
            let entry = entry.with_context(|| format!("cannot read {}", folder.display()))?;
            if let Some(id) = entry.file_name().to_str().and_then(|name| ChannelId::new(name).ok())
                && presence::is_dir(&entry.path().join(LEDGER))?
            {
                channels.insert(id);
            }
        }
        Ok(channels)
    }

    /// A fingerprint of the operators' shared folder, which changes when an operator writes to it. Takes no lock.
    pub(super) fn stamp(folder: &Path) -> Stamp {
        let entries = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten();
        let files = entries(folder.to_owned()).flat_map(|channel| entries(channel.path()));
        let stamp = |file: fs::DirEntry| {
            let found = file.metadata().ok().filter(fs::Metadata::is_file)?;
            Some((file.path(), found.len(), found.modified().ok()))
        };
        files.filter_map(stamp).collect()
    }

    /// The header of a channel's recovery block. It takes no lock.
    pub(super) fn proposed(folder: &Path, channel: &ChannelId) -> Option<BlockHeader> {
        let blocks = BlockData::decode(read_file(&folder.join(channel.as_str()).join(PROPOSAL)).ok()?).ok()?;
        Block::decode(blocks.data.last()?.clone()).ok()?.header
    }

    /// Marks the channel's recovery as finished in the operators' shared folder. Takes no lock and ignores errors,
    /// because the folder may have been passed on by now.
    pub(super) fn note_finished(folder: &Path, channel: &ChannelId) {
        let dir = folder.join(channel.as_str());
        if check_plain(&dir).is_ok() {
            drop(private::create_new(&dir.join(FINISHED)));
        }
    }

    pub(super) fn open(folder: &Path, channel: &ChannelId) -> anyhow::Result<Self> {
        let dir = folder.join(channel.as_str());
        check_plain(&dir)?;
        Ok(Self(DirDisk::open(dir).context("cannot use the operators' folder")?))
    }

    pub(super) fn is_finished(&self) -> anyhow::Result<bool> {
        Ok(presence::exists(&self.0.root().join(FINISHED))?)
    }

    /// The highest certified chain that an operator has found so far.
    pub(super) fn ledger(&self) -> anyhow::Result<Ledger> {
        let dir = self.0.root().join(LEDGER);
        check_plain(&dir)?;
        Ledger::open(&dir).with_context(|| format!("if {} is damaged, move it away and gather again", dir.display()))
    }

    /// The uncertified blocks that consenters have put into the operators' shared folder.
    pub(super) fn tails(&self) -> anyhow::Result<Vec<Block>> {
        let (mut blocks, mut bytes) = (Vec::new(), 0);
        for name in self.names(TAIL)? {
            let tail = self.read_list::<Block>(&name)?.unwrap_or_default();
            bytes += tail.iter().map(|block| block.encoded_len() as u64).sum::<u64>();
            ensure!(bytes <= TAILS_BYTES_MAX, "the files {TAIL}* hold more than {TAILS_BYTES_MAX} bytes together");
            blocks.extend(tail);
        }
        Ok(blocks)
    }

    pub(super) fn write_tail(&self, consenter: u32, blocks: &[Block]) -> anyhow::Result<()> {
        let name = format!("{TAIL}{consenter}");
        if blocks.is_empty() { Ok(self.0.remove(&name)?) } else { self.write_list(&name, blocks) }
    }

    /// The serialised identity of the node with this public key, if its operator has run `gather` on this folder.
    pub(super) fn attendance(&self, key: &[u8]) -> anyhow::Result<Option<Bytes>> {
        let identity = self.read(&attendance_name(key))?;
        Ok(identity.filter(|identity| identity.len() <= IDENTITY_BYTES_MAX))
    }

    pub(super) fn write_attendance(&self, key: &[u8], identity: &[u8]) -> anyhow::Result<()> {
        Ok(self.0.replace(&attendance_name(key), NEW, identity)?)
    }

    /// The peers that operators have read, with their heights.
    pub(super) fn peers(&self) -> anyhow::Result<BTreeMap<String, u64>> {
        let note = |name: &String| serde_json::from_slice(&self.read(name).ok()??).ok();
        Ok(self.names(PEER)?.iter().filter_map(note).collect())
    }

    pub(super) fn write_peer(&self, address: &str, height: u64) -> anyhow::Result<()> {
        let name = format!("{PEER}{}", hex::encode(&Sha256::digest(address)[..8]));
        let note = serde_json::to_vec(&(address, height))?;
        // Write only if the note has changed, because each write wakes the commands of the operators who wait.
        if self.read(&name)?.is_none_or(|known| known != note) {
            self.0.replace(&name, NEW, &note)?;
        }
        Ok(())
    }

    pub(super) fn update_path(&self) -> PathBuf {
        self.0.root().join(UPDATE)
    }

    pub(super) fn update(&self) -> anyhow::Result<Option<Bytes>> {
        self.read(UPDATE)
    }

    pub(super) fn write_update(&self, envelope: &[u8]) -> anyhow::Result<()> {
        Ok(self.0.replace(UPDATE, NEW, envelope)?)
    }

    pub(super) fn proposal(&self) -> anyhow::Result<Option<Vec<Block>>> {
        self.read_list(PROPOSAL)
    }

    pub(super) fn write_proposal(&self, blocks: &[Block]) -> anyhow::Result<()> {
        self.write_list(PROPOSAL, blocks)
    }

    /// For each signer of this proposal, a signature for each block. A file that does not parse counts for nothing.
    pub(super) fn signatures(&self, proposal: &Proposal) -> anyhow::Result<Vec<Vec<MetadataSignature>>> {
        let names = self.names(&signatures_prefix(proposal))?;
        Ok(names.iter().filter_map(|name| self.read_list(name).ok()?).collect())
    }

    /// The consenters under whose ids there are signatures of this proposal.
    pub(super) fn signers(&self, proposal: &Proposal) -> anyhow::Result<BTreeSet<u32>> {
        let prefix = signatures_prefix(proposal);
        Ok(self.names(&prefix)?.iter().filter_map(|name| name[prefix.len()..].parse().ok()).collect())
    }

    pub(super) fn write_signatures(
        &self,
        proposal: &Proposal,
        consenter: u32,
        signatures: &[MetadataSignature],
    ) -> anyhow::Result<()> {
        self.write_list(&format!("{}{consenter}", signatures_prefix(proposal)), signatures)
    }

    fn names(&self, prefix: &str) -> anyhow::Result<Vec<String>> {
        Ok(self.0.list()?.into_iter().filter(|name| name.starts_with(prefix)).collect())
    }

    fn read_list<M: Message + Default>(&self, name: &str) -> anyhow::Result<Option<Vec<M>>> {
        let decode = |bytes: Bytes| BlockData::decode(bytes)?.data.into_iter().map(M::decode).collect();
        let list: Result<_, prost::DecodeError> = self.read(name)?.map(decode).transpose();
        list.with_context(|| format!("{} is damaged: copy it again", self.0.root().join(name).display()))
    }

    fn write_list(&self, name: &str, list: &[impl Message]) -> anyhow::Result<()> {
        let data = list.iter().map(|entry| entry.encode_to_vec().into()).collect();
        Ok(self.0.replace(name, NEW, &BlockData { data }.encode_to_vec())?)
    }

    fn read(&self, name: &str) -> anyhow::Result<Option<Bytes>> {
        let path = self.0.root().join(name);
        presence::exists(&path)?.then(|| read_file(&path)).transpose()
    }
}

/// Refuses a folder from somebody else that is or holds a symbolic link or a special file. Opening a ledger writes to
/// it, and a link could redirect those writes to this node's own files.
pub(super) fn check_plain(dir: &Path) -> anyhow::Result<()> {
    let check = |path: &Path, kind: fs::FileType| {
        ensure!(kind.is_dir() || kind.is_file(), "{} is a symbolic link or a special file: delete it", path.display());
        Ok(())
    };
    let unreadable = || format!("cannot read {}", dir.display());
    match fs::symlink_metadata(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        found => check(dir, found.with_context(unreadable)?.file_type())?,
    }
    for entry in fs::read_dir(dir).with_context(unreadable)? {
        let entry = entry.with_context(unreadable)?;
        check(&entry.path(), entry.file_type().with_context(unreadable)?)?;
    }
    Ok(())
}

/// Reads a file that somebody else has written.
pub(super) fn read_file(path: &Path) -> anyhow::Result<Bytes> {
    let read = || {
        let found = fs::metadata(path)?;
        ensure!(found.is_file() && found.len() <= FILE_BYTES_MAX, "it is no file of at most {FILE_BYTES_MAX} bytes");
        Ok(fs::read(path)?.into())
    };
    read().with_context(|| format!("cannot read {}", path.display()))
}

/// The start of the names of a proposal's signature files. It contains the hash of the recovery block, which covers all
/// earlier blocks.
fn signatures_prefix(proposal: &Proposal) -> String {
    format!("signatures-{}-", hex::encode(&proposal.end().previous_hash[..8]))
}

fn attendance_name(key: &[u8]) -> String {
    format!("node-{}", hex::encode(&Sha256::digest(key)[..8]))
}

/// The largest file that is read from the operators' shared folder. It also bounds a node's uncertified blocks.
pub(super) const FILE_BYTES_MAX: u64 = 1 << 30;
const TAILS_BYTES_MAX: u64 = 2 * FILE_BYTES_MAX;
const IDENTITY_BYTES_MAX: usize = 64 << 10;

const LEDGER: &str = "ledger";
const TAIL: &str = "tail-";
const PEER: &str = "peer-";
const UPDATE: &str = "update.pb";
const PROPOSAL: &str = "proposal";
const FINISHED: &str = "finished";
const NEW: &str = "NEW";
