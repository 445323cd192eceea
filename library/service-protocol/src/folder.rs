//! How a member knows that it has never voted in a new group.
//!
//! An empty journal may be a lost one, so a replica does not vote until the others have vouched for it. That can take
//! for ever if a Byzantine member refuses. So each data folder has a random id, and a founding state names the folder
//! that each member had before the change. That folder was never lost since, and so it knows whether it has begun the
//! group.
//!
//! The replicated state has each member's last id. It comes with the readings of that member's clock, and with the
//! change, for which the administrator asks all new members. The named members vouch for nobody, and do not wait for a
//! member that is not named.

use std::collections::BTreeMap;

use bytes::Bytes;
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::quorum::REPLICAS_MAX;

use crate::identity::PublicKey;

/// Random bytes that are made with a data folder, and lost with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FolderId(pub [u8; 32]);

/// The folders of members, by their keys.
pub type Folders = BTreeMap<PublicKey, FolderId>;

/// What a data folder stores about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Folder {
    /// Its id.
    pub id: FolderId,
    /// The last membership in whose group it has begun to vote at once. It must not do so twice.
    pub begun: u64,
}

impl Folder {
    /// A folder that was just made. No founding state names it for the first membership.
    #[must_use]
    pub const fn new(id: FolderId) -> Self {
        Self { id, begun: 0 }
    }

    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(40);
        writer.raw(&self.id.0);
        writer.u64(self.begun);
        writer.finish()
    }

    /// Decodes it.
    ///
    /// # Errors
    /// The bytes are too few or too many.
    pub fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        let folder = Self { id: FolderId(reader.array()?), begun: reader.u64()? };
        reader.finish()?;
        Ok(folder)
    }
}

pub(crate) fn write_folders(folders: &Folders, writer: &mut Writer) {
    writer.count(folders.len());
    for (member, folder) in folders {
        writer.raw(&member.0);
        writer.raw(&folder.0);
    }
}

pub(crate) fn read_folders(reader: &mut Reader) -> Result<Folders, CodecError> {
    let entry = |reader: &mut Reader| Ok((PublicKey(reader.array()?), FolderId(reader.array()?)));
    Ok(reader.list(REPLICAS_MAX, 64, entry)?.into_iter().collect())
}
