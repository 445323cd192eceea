//! The file that proves that a consenter has voted twice (docs/audit.md#evidence-of-misbehaviour).
//!
//! ```text
//! magic | move count | shared settings | vote key binding | vote | vote
//! ```
//!
//! The id of a channel's group follows from its configuration together with the move count and the settings. Nothing in
//! the file is trusted: the id is computed from the verifier's configuration, and all three signatures cover it.

use bytes::Bytes;
use fabric_channel::{ChannelConfig, Consenter};
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{GroupId, ReplicaId, View};
use replica_host::double_vote::{DoubleVote, DoubleVoteReject};
use replica_host::keys::PinnedKey;
use replica_host::settings::GroupSettings;

use crate::group::{OrderingGroup, group_id, marks_of};

/// Proof that a consenter has signed two conflicting votes, as stored in an evidence file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// How often the group's channels had changed their consenters before this group. The count is part of the group's
    /// id.
    pub moves: u64,
    /// The settings in force in the group.
    pub settings: GroupSettings,
    /// The two conflicting votes, and the signed statement that binds their vote key to the accused consenter.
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
    /// The given channel configuration names other consenters or keys than those of the group in the evidence.
    #[error(
        "the evidence is about group {0}, which the consenters of this configuration do not form; give a config block \
         of the time when that group ordered the channel"
    )]
    Group(GroupId),
    /// The evidence accuses a replica that is not a member of the group.
    #[error("the evidence accuses replica {0}, which the group does not have")]
    Replica(ReplicaId),
    /// The two votes are not a validly signed, conflicting pair.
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

    /// Verifies the evidence, and returns the consenter of `config` whose key has signed both votes.
    pub fn verify<'a>(&self, config: &'a ChannelConfig) -> Result<&'a Consenter, EvidenceError> {
        let (consenters, binding) = (config.consenters(), &self.double_vote.binding);
        let group = group_id(consenters, &marks_of(config), self.moves, &self.settings);
        // Equal weights will do: verifying single votes involves no quorum.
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
