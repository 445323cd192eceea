//! The file that proves that a consenter has voted twice (docs/audit.md#evidence-of-misbehaviour).
//!
//! ```text
//! magic | move count | shared settings | vote key binding | vote | vote
//! ```
//!
//! Move count and settings are what a channel's configuration lacks to give the id of its group. Nothing in the file
//! is trusted: the id is computed from the verifier's configuration, and all three signatures cover it.

use bytes::Bytes;
use fabric_channel::{ChannelConfig, Consenter};
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{GroupId, ReplicaId, View};
use replica_host::double_vote::{DoubleVote, DoubleVoteReject};
use replica_host::keys::PinnedKey;
use replica_host::settings::GroupSettings;

use crate::group::{OrderingGroup, group_id, marks_of};

/// The content of an evidence file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// How often the group's channels had moved to other consenters before they came to it.
    pub moves: u64,
    /// The settings in force in the group.
    pub settings: GroupSettings,
    /// The two conflicting votes, and the binding of the key that signed them.
    pub double_vote: DoubleVote,
}

/// Why an evidence file proves no misbehaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EvidenceError {
    /// The file does not begin with the evidence magic, or a later release has written it.
    #[error("it is no evidence in the format that this release reads")]
    Format,
    /// The file is truncated or altered.
    #[error("the evidence is malformed: {0}")]
    Malformed(#[from] CodecError),
    /// The configuration names other consenters, or other keys.
    #[error(
        "the evidence is about group {0}, which the consenters of this configuration do not form; give a config block \
         of the time when that group ordered the channel"
    )]
    Group(GroupId),
    /// The group has no such member.
    #[error("the evidence accuses replica {0}, which the group does not have")]
    Replica(ReplicaId),
    /// The votes prove nothing.
    #[error(transparent)]
    Votes(#[from] DoubleVoteReject),
}

impl Evidence {
    /// The first bytes of an evidence file, in every release.
    pub const MAGIC: &[u8] = b"ordering evidence ";

    #[must_use]
    pub fn new(group: &OrderingGroup, double_vote: DoubleVote) -> Self {
        Self { moves: group.moves(), settings: group.settings().clone(), double_vote }
    }

    /// The content of the evidence file: about 400 bytes, and less than 4 KiB with any key and settings.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.raw(Self::MAGIC);
        writer.raw(VERSION);
        writer.u64(self.moves);
        self.settings.encode(&mut writer);
        self.double_vote.encode(&mut writer);
        writer.finish()
    }

    /// Parses an evidence file without verifying it.
    pub fn decode(file: &Bytes) -> Result<Self, EvidenceError> {
        let content = file.strip_prefix(Self::MAGIC).and_then(|rest| rest.strip_prefix(VERSION));
        let mut reader = Reader::new(file.slice_ref(content.ok_or(EvidenceError::Format)?));
        let (moves, settings) = (reader.u64()?, GroupSettings::decode(&mut reader)?);
        let double_vote = DoubleVote::decode(&mut reader)?;
        reader.finish()?;
        Ok(Self { moves, settings, double_vote })
    }

    /// The consenter of this configuration whose key has signed both votes.
    pub fn verify<'a>(&self, config: &'a ChannelConfig) -> Result<&'a Consenter, EvidenceError> {
        let (consenters, binding) = (config.consenters(), &self.double_vote.binding);
        let group = group_id(consenters, &marks_of(config), self.moves, &self.settings);
        // Weights do not matter for single votes.
        let view = View::flat(group, consenters.len()).ok().filter(|_| group == binding.group);
        let view = view.ok_or(EvidenceError::Group(binding.group))?;
        let accused = consenters.get(binding.replica.index()).ok_or(EvidenceError::Replica(binding.replica))?;
        let key = accused.pinned_certificate().public_key().clone();
        let pinned = PinnedKey::new(move |statement, signature| key.verifies_statement(statement, signature));
        self.double_vote.verify(&view, &pinned)?;
        Ok(accused)
    }
}

const VERSION: &[u8] = b"1\n";
