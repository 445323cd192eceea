//! The *spool*: files that hold envelopes of a moved channel which its new group cannot take yet.
//!
//! Spooled envelopes hold back no checkpoint, which matters because the old group still orders its other channels. Each
//! file holds a checksum and one command's envelopes, encoded as that command. It is deleted once the channel has taken
//! them.
//!
//! The spool refuses nothing. An ordered envelope may have been acknowledged, so the journal would otherwise have to
//! keep it and everything after it. The size limit acts earlier: the node takes no requests for a channel whose spool
//! is full.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use blockcutter::{Command, command};
use bytes::Bytes;
use fabric_proto::ChannelId;
use mod_smart::codec::{Reader, Writer};
use replica_host::disk::{Disk, DiskError};
use sha2::{Digest as _, Sha256};
use tokio_util::sync::CancellationToken;

use super::spool_index::SpoolIndex;

/// One group's folder of envelopes that wait for resubmission to another group. Its methods do file I/O.
#[derive(Debug)]
pub struct Spool {
    /// How long a channel's new group may take to accept envelopes before they are spooled. Also the interval of
    /// retries from the spool.
    pub(super) after: Duration,
    disk: Arc<dyn Disk>,
    pub(crate) index: SpoolIndex,
    /// The number of the next file. Locked while that file is written.
    next: Mutex<u64>,
    /// The channel and the error for each batch of envelopes that waits in memory because it could not be spooled.
    unkept: Mutex<Vec<Weak<(ChannelId, String)>>>,
}

impl Spool {
    /// Opens the spool folder and indexes its files. Damaged files are left alone: only the other members can resubmit
    /// their content.
    pub fn open(disk: Arc<dyn Disk>, after: Duration) -> Result<Self, DiskError> {
        let (index, mut next) = (SpoolIndex::default(), 0);
        for name in disk.list()? {
            let Some(number) = name.strip_suffix(SUFFIX).and_then(|number| number.parse::<u64>().ok()) else {
                if name != NEW {
                    tracing::warn!(name, "a stranger's file lies among what channels left over");
                }
                continue;
            };
            next = next.max(number.saturating_add(1));
            let found = match read_if_intact(&*disk, number) {
                // Skip a file that is unreadable for good, because a bad sector must not keep the group from starting.
                Err(error) if error.is_loss() => {
                    tracing::error!(name, %error, "cannot read what a channel left over when it moved");
                    None
                }
                found => found?,
            };
            if let Some((envelopes, bytes)) = found {
                index.insert(envelopes.channel, number, Sha256::digest(&bytes).into(), bytes.len());
            }
        }
        Ok(Self { after, disk, index, next: Mutex::new(next), unkept: Mutex::default() })
    }

    /// The number of spooled files of each channel.
    #[must_use]
    pub fn waiting(&self) -> BTreeMap<ChannelId, usize> {
        self.index.counts()
    }

    /// The channels with envelopes that wait in memory because they cannot be written, with the error. Does no I/O.
    pub(crate) fn unkept(&self) -> BTreeMap<ChannelId, String> {
        let unkept = self.unkept.lock().unwrap_or_else(PoisonError::into_inner);
        unkept.iter().filter_map(Weak::upgrade).map(Arc::unwrap_or_clone).collect()
    }

    /// Records a failure to spool envelopes, for as long as the returned handle lives. A later successful write cannot
    /// be relied on to clear the record, because the envelopes may yet be resubmitted from memory.
    pub(super) fn note_unkept(&self, channel: &ChannelId, error: &DiskError) -> Arc<(ChannelId, String)> {
        let note = Arc::new((channel.clone(), error.to_string()));
        let mut unkept = self.unkept.lock().unwrap_or_else(PoisonError::into_inner);
        unkept.retain(|earlier| earlier.strong_count() > 0);
        unkept.push(Arc::downgrade(&note));
        note
    }

    /// Writes envelopes durably to a new spool file, unless `discarded` is cancelled or an identical file exists.
    pub(super) fn keep(&self, envelopes: &Envelopes, discarded: &CancellationToken) -> Result<(), DiskError> {
        let (channel, encoded) = (&envelopes.channel, encode(envelopes));
        let digest: [u8; 32] = Sha256::digest(&encoded).into();
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        if discarded.is_cancelled() || self.index.has_copy(channel, &digest) {
            return Ok(());
        }
        self.disk.replace(&name_of(*next), NEW, &encoded)?;
        self.index.insert(channel.clone(), *next, digest, encoded.len());
        *next += 1;
        Ok(())
    }

    /// Reads a spooled file. A damaged file is dropped from the index and left on the disk, as at a start, so that
    /// later files do not wait for it.
    pub(super) fn read(&self, channel: &ChannelId, number: u64) -> Result<Option<Envelopes>, DiskError> {
        let found = read_if_intact(&*self.disk, number)?;
        if found.is_none() {
            self.index.remove(channel, number);
        }
        Ok(found.map(|(envelopes, _)| envelopes))
    }

    /// Deletes a file whose envelopes were resubmitted. If the file reappears after a power loss, the envelopes are
    /// submitted twice but ordered once.
    pub(super) fn remove(&self, channel: &ChannelId, number: u64) -> Result<(), DiskError> {
        self.disk.remove(&name_of(number))?;
        self.index.remove(channel, number);
        Ok(())
    }

    /// Deletes the spool files of a channel whose chain has been closed for good.
    pub(super) fn discard(&self, channel: &ChannelId) -> Result<(), DiskError> {
        // Wait for any write in progress, which may be for this channel.
        let _writing = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        self.index.cancel(channel).into_iter().try_for_each(|number| self.remove(channel, number))
    }
}

fn name_of(number: u64) -> String {
    format!("{number:020}{SUFFIX}")
}

fn encode(envelopes: &Envelopes) -> Bytes {
    let Envelopes { channel, sequence, envelopes } = envelopes.clone();
    let body = command::encode(&[Command::Envelopes { channel, sequence, envelopes }]);
    let mut whole = Writer::with_capacity(4 + body.len());
    whole.u32(crc32c::crc32c(&body));
    whole.raw(&body);
    whole.finish()
}

/// Reads a file, or logs that it is damaged and returns `None`. An error is returned only if it may be transient, as
/// EIO is on a network disk.
fn read_if_intact(disk: &dyn Disk, number: u64) -> Result<Option<(Envelopes, Bytes)>, DiskError> {
    let name = name_of(number);
    match read(disk, number) {
        Ok(None) => tracing::error!(name, "what a channel left over when it moved is damaged"),
        Err(error) if matches!(error.source.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => {
            tracing::error!(name, %error, "cannot read what a channel left over when it moved")
        }
        other => return other,
    }
    Ok(None)
}

fn read(disk: &dyn Disk, number: u64) -> Result<Option<(Envelopes, Bytes)>, DiskError> {
    let file = disk.open(&name_of(number))?;
    let length = file.len()?;
    if length > FILE_BYTES_MAX {
        return Ok(None);
    }
    let mut bytes = vec![0; length as usize];
    file.read_at(0, &mut bytes)?;
    let bytes = Bytes::from(bytes);
    Ok(decode(bytes.clone()).map(|envelopes| (envelopes, bytes)))
}

fn decode(bytes: Bytes) -> Option<Envelopes> {
    let mut reader = Reader::new(bytes);
    let (sum, body) = (reader.u32().ok()?, reader.rest());
    if crc32c::crc32c(&body) != sum {
        return None;
    }
    match command::decode(body).ok()?.pop()? {
        Command::Envelopes { channel, sequence, envelopes } => Some(Envelopes { channel, sequence, envelopes }),
        _ => None,
    }
}

/// A longer spool file counts as damaged and is not read, since no command is this long.
const FILE_BYTES_MAX: u64 = 1 << 30;

const SUFFIX: &str = ".left-over";
const NEW: &str = "new";

/// The envelopes of one command, or of several that were merged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Envelopes {
    pub(super) channel: ChannelId,
    pub(super) sequence: u64,
    pub(super) envelopes: Vec<Bytes>,
}
