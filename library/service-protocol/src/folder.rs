//! How a member knows that it has never voted in a new group.
//!
//! An empty journal may be a lost one, so a replica does not vote until the others have vouched for it. That can take
//! for ever if a Byzantine member refuses. So each data folder has a random id, and the state with which a new
//! membership begins names the folder that each member had before the change. A member that still has the named folder
//! has lost nothing since, and so knows whether it has begun to vote in the group.
//!
//! The replicated state holds each member's last folder id. The id comes with that member's clock readings, and with
//! the membership change, for which the administrator asks all new members. Members whose folders are named vouch for
//! nobody, and do not wait for a member whose folder is not named.

use std::collections::BTreeMap;

use bytes::Bytes;
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::quorum::REPLICAS_MAX;

use crate::identity::PublicKey;

/// The id of a data folder: random bytes that are created with the folder, and lost with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FolderId(pub [u8; 32]);

/// The ids of the members' data folders, by the members' keys.
pub type Folders = BTreeMap<PublicKey, FolderId>;

/// The record that a node keeps in its data folder: the folder's random id, and where the node has begun to vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Folder {
    pub id: FolderId,
    /// The number of the last membership in which this node began to vote at once, without readmission by the other
    /// members. The node must not do so twice in one membership.
    pub begun: u64,
}

impl Folder {
    /// The record of a data folder that was just created. Setting `begun` to 0 costs nothing: only a change of members
    /// lets a node vote at once, and none leads to membership 0.
    #[must_use]
    pub const fn new(id: FolderId) -> Self {
        Self { id, begun: 0 }
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(40);
        writer.raw(&self.id.0);
        writer.u64(self.begun);
        writer.finish()
    }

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
