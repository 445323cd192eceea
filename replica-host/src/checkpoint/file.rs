//! The file formats of a checkpoint.
//!
//! ```text
//! state:       magic 8 | version u32 | group 32 | instance u64 | origin u32 | length u64 | state | checksum u32
//! certificate: magic 8 | version u32 | group 32 | instance u64 | origin u32 | length u64 | certificate | checksum u32
//! ```
//!
//! In version 2 `state` is that of [`mod_smart::checkpoint::join_state`]. In version 3 it is a list of chunks, followed
//! by those that no older file holds (`layout.rs`). The checksum (CRC-32C) covers everything before it. A file is
//! written under a temporary name, synced, renamed, and its name synced: it has its name only when it is whole.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use mod_smart::codec::{CodecError, Reader};
use mod_smart::{GroupId, InstanceId};

use crate::disk::{Disk, DiskError, DiskFile};

/// Whether a checkpoint file holds a state or a quorum's certificate for a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    State,
    Certificate,
}

/// The format version of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    Whole = 2,
    Listed = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateSource {
    /// This replica took the checkpoint itself, after the `Record::Mark` that announces it was durable in the journal.
    Ours,
    /// The state came by state transfer, or the journal of the time when this replica took it is lost.
    Others,
}

/// How much of a checkpoint file's content a read returns. The checksum is always verified over the whole file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    All,
    /// Of a file that begins with a list of chunks ([`Version::Listed`]), return at most this many bytes from the
    /// start. Of any other file, return all.
    Listing(u64),
}

/// An open checkpoint file, with the fields of its head and the content that was read.
pub(super) struct Content {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) version: Version,
    pub(super) origin: StateSource,
    pub(super) bytes: Bytes,
}

/// What can be wrong with the content of a file.
#[derive(Debug, thiserror::Error)]
pub(super) enum Defect {
    #[error("{0} bytes are no such file")]
    Size(u64),
    #[error("its checksum does not match")]
    Checksum,
    #[error("it does not begin as such a file")]
    Magic,
    #[error("its format version is {0}; this program reads version {VERSION}, and states of version {listed}", listed = Version::Listed as u32)]
    Version(u32),
    #[error("it holds the one after instance {0}")]
    Name(InstanceId),
    #[error("it is not the state that a quorum signed")]
    NotTheQuorums,
    #[error("its chunk {index}, which the checkpoint after instance {file} wrote, is damaged or missing")]
    Chunk { index: u32, file: InstanceId },
}

/// Why a file is not used.
#[derive(Debug)]
pub(super) enum Unusable {
    Disk(DiskError),
    OtherGroup(GroupId),
    Defect(Defect),
    /// The file's checksum is right, but this release does not know its format. The text names the unknown part.
    Unknown(String),
}

impl From<DiskError> for Unusable {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl From<Defect> for Unusable {
    fn from(defect: Defect) -> Self {
        Self::Defect(defect)
    }
}

impl From<CodecError> for Unusable {
    fn from(error: CodecError) -> Self {
        Self::Unknown(error.to_string())
    }
}

impl Kind {
    const fn magic(self) -> &'static [u8; 8] {
        match self {
            Self::State => b"bftchkp\n",
            Self::Certificate => b"bftstbl\n",
        }
    }

    const fn prefix(self) -> &'static str {
        match self {
            Self::State => "checkpoint-",
            Self::Certificate => "stable-",
        }
    }

    /// The name of the file that holds the state or the certificate of the checkpoint after `instance`.
    pub(super) fn name(self, instance: InstanceId) -> String {
        format!("{}{:020}", self.prefix(), instance.0)
    }

    /// The checkpoint's instance in a file name. `None` if the name is not that of a file of this kind.
    pub(super) fn parse(self, file: &str) -> Option<InstanceId> {
        let instance = InstanceId(file.strip_prefix(self.prefix())?.parse().ok()?);
        (self.name(instance) == file).then_some(instance)
    }

    /// Writes a file durably, replacing any of the same name, and returns it.
    ///
    /// # Errors
    /// The disk fails. The name then refers to either the old file or the new one.
    pub(super) fn write(
        self,
        disk: &dyn Disk,
        group: GroupId,
        instance: InstanceId,
        origin: StateSource,
        version: Version,
        content: &[Bytes],
    ) -> Result<Arc<dyn DiskFile>, DiskError> {
        let parts: Vec<&[u8]> = content.iter().map(|part| &part[..]).collect();
        let size = |parts: &[&[u8]]| parts.iter().map(|part| part.len() as u64).sum::<u64>();
        let mut head = Vec::with_capacity(HEAD_BYTES);
        head.extend_from_slice(self.magic());
        head.extend_from_slice(&(version as u32).to_be_bytes());
        head.extend_from_slice(&group.0);
        head.extend_from_slice(&instance.0.to_be_bytes());
        head.extend_from_slice(&(origin as u32).to_be_bytes());
        head.extend_from_slice(&size(&parts).to_be_bytes());
        let checksum = parts.iter().fold(crc32c::crc32c(&head), |sum, part| crc32c::crc32c_append(sum, part));
        let (name, temporary) = (self.name(instance), format!("{}{TEMPORARY}", self.name(instance)));
        disk.remove(&temporary)?;
        let file = disk.create(&temporary)?;
        file.write_at(0, &head)?;
        let mut end = HEAD_BYTES as u64;
        for parts in parts.chunks(PARTS_MAX) {
            file.write_parts_at(end, parts)?;
            end += size(parts);
        }
        file.write_at(end, &checksum.to_be_bytes())?;
        file.sync()?;
        disk.rename(&temporary, &name)?;
        disk.sync_names()?;
        Ok(file)
    }

    /// Reads a checkpoint file, and checks its checksum and head.
    pub(super) fn read(
        self,
        disk: &dyn Disk,
        group: GroupId,
        instance: InstanceId,
        bytes_max: u64,
        extent: Extent,
    ) -> Result<Content, Unusable> {
        let file = disk.open(&self.name(instance))?;
        let bytes = file.len()?;
        if bytes > bytes_max.saturating_add(OVERHEAD_BYTES) || bytes < OVERHEAD_BYTES {
            return Err(Defect::Size(bytes).into());
        }
        let (mut start, mut checksum, end) = ([0; 8 + 4], [0; 4], bytes - 4);
        file.read_at(0, &mut start)?;
        file.read_at(end, &mut checksum)?;
        let kept = match extent {
            Extent::Listing(kept) if start.ends_with(&(Version::Listed as u32).to_be_bytes()) => {
                end.min(HEAD_BYTES as u64 + kept)
            }
            _ => end,
        };
        let mut body = vec![0; kept as usize];
        file.read_at(0, &mut body)?;
        let body = Bytes::from(body);
        let mut reader = Reader::new(body.clone());
        if reader.array::<8>()? != *self.magic() {
            return Err(Defect::Magic.into());
        }
        if extend_checksum(crc32c::crc32c(&body), &*file, kept..end)?.to_be_bytes() != checksum {
            return Err(Defect::Checksum.into());
        }
        // The version is checked after the checksum, so that a flipped bit is not taken for the format of a later
        // release.
        let version = match reader.u32()? {
            VERSION => Version::Whole,
            version if version == Version::Listed as u32 && self == Self::State => Version::Listed,
            version @ ..VERSION => return Err(Defect::Version(version).into()),
            version => return Err(Unusable::Unknown(format!("version {version}"))),
        };
        let (found, named) = (GroupId(reader.array()?), InstanceId(reader.u64()?));
        if found != group {
            return Err(Unusable::OtherGroup(found));
        }
        if named != instance {
            return Err(Defect::Name(named).into());
        }
        let origin = match reader.u32()? {
            0 => StateSource::Ours,
            1 => StateSource::Others,
            origin => return Err(Unusable::Unknown(format!("origin {origin}"))),
        };
        if reader.u64()? != bytes - OVERHEAD_BYTES {
            return Err(Defect::Size(bytes).into());
        }
        Ok(Content { file, version, origin, bytes: body.slice(HEAD_BYTES..) })
    }
}

/// Continues a checksum over a part of a file, which is never in memory as a whole.
fn extend_checksum(mut sum: u32, file: &dyn DiskFile, part: Range<u64>) -> Result<u32, DiskError> {
    let mut block = Vec::new();
    for offset in part.clone().step_by(BLOCK_BYTES) {
        block.resize((part.end - offset).min(BLOCK_BYTES as u64) as usize, 0);
        file.read_at(offset, &mut block)?;
        sum = crc32c::crc32c_append(sum, &block);
    }
    Ok(sum)
}

/// Opens the file of the state after `instance`, to read chunks from it. `None` if the file is missing.
pub(super) fn open_chunks(disk: &dyn Disk, instance: InstanceId) -> Result<Option<Arc<dyn DiskFile>>, DiskError> {
    match disk.open(&Kind::State.name(instance)) {
        Err(error) if error.source.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

/// Whether this is the name of a temporary file that an interrupted saving of a checkpoint left behind.
pub(super) fn is_left_behind(file: &str) -> bool {
    let kinds = [Kind::State, Kind::Certificate];
    kinds.iter().any(|kind| file.strip_suffix(TEMPORARY).is_some_and(|name| kind.parse(name).is_some()))
}

/// The size of a checkpoint file's head, after which the content begins.
pub(super) const HEAD_BYTES: usize = 8 + 4 + 32 + 8 + 4 + 8;

pub(super) const OVERHEAD_BYTES: u64 = HEAD_BYTES as u64 + 4;
const VERSION: u32 = Version::Whole as u32;
const BLOCK_BYTES: usize = 1 << 20;
const TEMPORARY: &str = ".new";

/// The most buffers in one vectored write: `IOV_MAX` of Linux and macOS.
const PARTS_MAX: usize = 1024;
