//! The snapshot format of the ordering state, for checkpoints.
//!
//! The encoding is canonical: equal states have equal bytes, and the decoder accepts no other bytes. Values that follow
//! from a config block (batch size, timeout, sequence) or from an envelope (its size) are not stored but derived again.
//!
//! A quorum has signed the digest of a snapshot before it is decoded. So the checks here guard against bugs and against
//! bytes passed in by accident. They still never panic.

mod pieces;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::block::Tip;
use mod_smart::checkpoint::Snapshot;
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{InstanceId, ReplicaId, View, Voters};

use self::pieces::{LastingParts, PieceWriter};
use crate::admission::{EnvelopeReject, admit_envelope};
use crate::chain::Chain;
use crate::closing::{Closing, Closings};
use crate::command::{CommandError, read_channel, write_channel};
use crate::config_block::{ConfigBlock, ConfigBlockReject};
use crate::cutter::Cutter;
use crate::level::Level;
use crate::limits::{CHANNELS_MAX, OPENING_VOTES_PER_REPLICA_MAX, PERIOD_ENVELOPES_MIN};
use crate::opening_votes::{OpeningVote, OpeningVotes};
use crate::ordering::Ordering;
use crate::ordering::tombstone::Tombstone;

/// Why a state cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The snapshot has a format that this release does not know.
    #[error(
        "snapshot format {found} is not known: this release reads those of levels up to {}; start the release that wrote it",
        Level::HIGHEST
    )]
    Version { found: u16 },
    /// The state of another ordering group.
    #[error("the snapshot belongs to another ordering group")]
    OtherGroup,
    /// The bytes do not follow the format.
    #[error("malformed snapshot: {0}")]
    Codec(#[from] CodecError),
    /// A channel name in the snapshot is invalid.
    #[error("malformed snapshot: {0}")]
    Channel(CommandError),
    /// The config block of a channel cannot be read.
    #[error("config block in the snapshot: {0}")]
    ConfigBlock(Box<ConfigBlockReject>),
    /// An envelope in an open cut fails validation.
    #[error("open cut of channel {channel}: {reject}")]
    Envelope { channel: ChannelId, reject: EnvelopeReject },
    /// The fields of the snapshot contradict each other.
    #[error("the snapshot contradicts itself: {0}")]
    Contradiction(&'static str),
}

impl Ordering {
    /// The state as bytes: equal for equal states.
    #[must_use]
    pub fn snapshot(&self) -> Bytes {
        self.shared_snapshot().concat()
    }

    /// The bytes of [`Self::snapshot`], as pieces that share the memory of config blocks and envelope digests with the
    /// state.
    #[must_use]
    pub fn shared_snapshot(&self) -> Snapshot {
        let mut pieces = PieceWriter::new(self.level);
        pieces.fields.u16(format_of(self.level));
        pieces.fields.raw(&self.view.group().0);
        if !self.level.has_flat_snapshots() {
            let lasting = self.chains.values().flat_map(|it| it.ordered.runs().sealed().chain([&it.config_block]));
            pieces.fields.u64(lasting.map(|part| part.len() as u64).sum());
        }
        pieces.fields.count(self.chains.len());
        for chain in self.chains.values() {
            write_chain(&mut pieces, chain);
        }
        let writer = &mut pieces.fields;
        let votes: Vec<OpeningVote> = self.opening_votes.iter().collect();
        writer.count(votes.len());
        for vote in votes {
            write_channel(writer, &vote.channel);
            writer.u16(vote.replica.0);
            writer.raw(&vote.genesis);
        }
        if !self.level.keeps_past_channels() {
            write_past(writer, self);
        }
        if !self.level.has_fixed_duplicate_window() {
            write_shares(writer, self);
        }
        if !self.level.refuses_closing() {
            write_closings(writer, &self.closings);
        }
        pieces.finish()
    }

    /// Decodes a state that [`Ordering::snapshot`] wrote. Shares no memory with the bytes.
    pub fn restore(view: View, snapshot: Bytes) -> Result<Self, RestoreError> {
        Self::new(view).successor(snapshot)
    }

    /// Decodes another state of the same group, like [`Ordering::restore`]. Reuses the parsed configuration of every
    /// channel whose config block is unchanged, because parsing the certificates of many organisations dominates the
    /// cost.
    pub fn successor(&self, snapshot: Bytes) -> Result<Self, RestoreError> {
        let mut reader = Reader::new(snapshot.clone());
        let found = reader.u16()?;
        let mut levels = (Level::FIRST.0..=Level::HIGHEST.0).map(Level);
        let level = levels.find(|level| format_of(*level) == found).ok_or(RestoreError::Version { found })?;
        if reader.array()? != self.view.group().0 {
            return Err(RestoreError::OtherGroup);
        }
        let mut ordering = Self { level, marks: self.marks, ..Self::new(self.view.clone()) };
        let mut lasting = LastingParts::split_off(&mut reader, level)?;
        let forgets = !level.keeps_past_channels();
        for _ in 0..read_count(&mut reader, if forgets { usize::MAX } else { CHANNELS_MAX })? {
            let chain = read_chain(&mut reader, &mut lasting, level, self)?;
            ordering.chains.insert(chain.channel.clone(), chain);
        }
        ordering.opening_votes = read_opening_votes(&mut reader, &ordering)?;
        if forgets {
            read_past(&mut reader, &mut ordering)?;
        }
        if !level.has_fixed_duplicate_window() {
            read_shares(&mut reader, &mut ordering)?;
        }
        if !level.refuses_closing() {
            ordering.closings = read_closings(&mut reader, &ordering)?;
        }
        reader.finish()?;
        // Encode the state again and compare, to enforce the canonical encoding. This also finds channels and votes
        // that are out of order or repeated.
        let pieces = ordering.shared_snapshot().pieces;
        if pieces.iter().try_fold(&snapshot[..], |rest, piece| rest.strip_prefix(&piece[..])) != Some(&[]) {
            return Err(RestoreError::Contradiction("its parts are not in their order"));
        }
        Ok(ordering)
    }
}

fn write_chain(pieces: &mut PieceWriter, chain: &Chain) {
    pieces.config_block(&chain.config_block);
    let writer = &mut pieces.fields;
    write_tip(writer, chain.opened_at);
    write_tip(writer, chain.tip);
    writer.u64(chain.last_config);
    writer.count(chain.cutter.open().len());
    for envelope in chain.cutter.open() {
        writer.bytes(envelope);
    }
    writer.raw(&chain.cut_voters.bits().to_be_bytes());
    pieces.ordered(chain.ordered.runs());
    pieces.fields.u8(u8::from(chain.is_moved));
}

/// Writes the fields that [`Level::FORGETTING`] appends to the format of level 1. They say when each channel was last
/// active, and what remains of moved channels.
fn write_past(writer: &mut Writer, ordering: &Ordering) {
    ordering.chains.values().for_each(|chain| writer.u64(chain.active_at.0));
    writer.count(ordering.tombstones.len());
    for (channel, tombstone) in &ordering.tombstones {
        write_channel(writer, channel);
        write_tip(writer, tombstone.opened_at);
        write_tip(writer, tombstone.tip);
        writer.u64(tombstone.sequence);
    }
}

fn read_past(reader: &mut Reader, ordering: &mut Ordering) -> Result<(), RestoreError> {
    for chain in ordering.chains.values_mut() {
        chain.active_at = InstanceId(reader.u64()?);
    }
    for _ in 0..reader.u32()? {
        let channel = read_channel(reader).map_err(RestoreError::Channel)?;
        let tombstone = Tombstone { opened_at: read_tip(reader)?, tip: read_tip(reader)?, sequence: reader.u64()? };
        ordering.tombstones.insert(channel, tombstone);
    }
    let has_moved = |channel| ordering.tombstones.contains_key(channel);
    if ordering.chains.iter().any(|(channel, chain)| chain.is_moved || has_moved(channel))
        || ordering.opening_votes.iter().any(|vote| ordering.tombstones.contains_key(&vote.channel))
    {
        return Err(RestoreError::Contradiction("a channel that has moved is not forgotten"));
    }
    Ok(())
}

fn write_shares(writer: &mut Writer, ordering: &Ordering) {
    writer.u16(ordering.period_envelopes);
    ordering.chains.values().flat_map(|chain| chain.share.0).for_each(|envelopes| writer.u16(envelopes));
}

fn read_shares(reader: &mut Reader, ordering: &mut Ordering) -> Result<(), RestoreError> {
    ordering.period_envelopes = reader.u16()?;
    for envelopes in ordering.chains.values_mut().flat_map(|chain| &mut chain.share.0) {
        *envelopes = reader.u16()?;
    }
    let is_beyond = |chain: &Chain| {
        chain.share.0[0] > ordering.period_envelopes || chain.ordered.iter().len() > chain.share.digests_kept()
    };
    if usize::from(ordering.period_envelopes) >= PERIOD_ENVELOPES_MIN || ordering.chains.values().any(is_beyond) {
        return Err(RestoreError::Contradiction("a channel has more than its part of the newest envelopes"));
    }
    Ok(())
}

fn write_closings(writer: &mut Writer, closings: &Closings) {
    writer.count(closings.0.len());
    for (channel, Closing { base, votes }) in &*closings.0 {
        write_channel(writer, channel);
        writer.u64(*base);
        writer.bool(votes.is_some());
        if let Some((voters, tip)) = votes {
            writer.raw(&voters.bits().to_be_bytes());
            write_tip(writer, *tip);
        }
    }
}

fn read_closings(reader: &mut Reader, ordering: &Ordering) -> Result<Closings, RestoreError> {
    let mut closings = BTreeMap::new();
    for _ in 0..reader.u32()? {
        let (channel, base) = (read_channel(reader).map_err(RestoreError::Channel)?, reader.u64()?);
        let votes = match read_flag(reader)? {
            true => Some((Voters::from_bits(u128::from_be_bytes(reader.array()?)), read_tip(reader)?)),
            false => None,
        };
        if votes.is_some_and(|(voters, _)| voters.iter().any(|voter| !ordering.view.has(voter))) {
            return Err(RestoreError::Contradiction("a stranger votes to close a chain"));
        }
        closings.insert(channel, Closing { base, votes });
    }
    Ok(Closings(Arc::new(closings)))
}

fn write_tip(writer: &mut Writer, tip: Tip) {
    writer.u64(tip.number);
    writer.raw(&tip.header_hash);
}

fn read_tip(reader: &mut Reader) -> Result<Tip, CodecError> {
    Ok(Tip { number: reader.u64()?, header_hash: reader.array()? })
}

fn read_chain(
    reader: &mut Reader,
    lasting: &mut LastingParts,
    level: Level,
    before: &Ordering,
) -> Result<Chain, RestoreError> {
    let view = &before.view;
    let mut chain = read_configured(&lasting.config_block(reader)?, before)?;
    let config_number = chain.last_config;
    chain.opened_at = read_tip(reader)?;
    chain.tip = read_tip(reader)?;
    chain.last_config = reader.u64()?;
    if chain.last_config != config_number || chain.last_config > chain.tip.number {
        return Err(RestoreError::Contradiction("a config block is not the last one"));
    }
    chain.cutter = read_cutter(reader, &chain)?;
    chain.cut_voters = Voters::from_bits(u128::from_be_bytes(reader.array()?));
    if !chain.cut_voters.is_empty() && !chain.cutter.is_open() {
        return Err(RestoreError::Contradiction("replicas ask for a cut that is not open"));
    }
    if view.is_any_correct(chain.cut_voters) || chain.cut_voters.iter().any(|replica| !view.has(replica)) {
        return Err(RestoreError::Contradiction("replicas ask for a cut that was made, or are no members"));
    }
    chain.ordered =
        lasting.ordered(reader, level)?.ok_or(RestoreError::Contradiction("an envelope was ordered twice"))?;
    chain.is_moved = read_flag(reader)?;
    let is_quiescent = !chain.cutter.is_open() && chain.ordered.iter().len() == 0;
    if chain.is_moved && !(is_quiescent && chain.last_config == chain.tip.number) {
        return Err(RestoreError::Contradiction("a channel goes on that has moved"));
    }
    Ok(chain)
}

/// A chain that holds only the configuration of this config block.
fn read_configured(encoded: &Bytes, before: &Ordering) -> Result<Chain, RestoreError> {
    Ok(match before.chains.values().find(|known| known.config_block == encoded) {
        Some(known) => known.clone_config_only(),
        None => {
            let known = |envelope: &_| before.chains.values().find_map(|chain| chain.config.known_descendant(envelope));
            Chain::open(&ConfigBlock::decode_known(Bytes::copy_from_slice(encoded), known)?)
        }
    })
}

fn read_cutter(reader: &mut Reader, chain: &Chain) -> Result<Cutter<Bytes>, RestoreError> {
    let batch_size = chain.config.batch_size();
    let envelopes = reader.list(batch_size.max_message_count as usize, LENGTH_BYTES, Reader::bytes)?;
    let mut open = Vec::with_capacity(envelopes.len());
    for envelope in envelopes {
        let envelope = admit_envelope(&chain.channel, envelope)
            .map_err(|reject| RestoreError::Envelope { channel: chain.channel.clone(), reject })?;
        open.push((envelope.size() as u64, Bytes::copy_from_slice(envelope.bytes())));
    }
    let cutter = Cutter::resume(batch_size, open);
    let is_complete = cutter.open().len() >= batch_size.max_message_count as usize;
    if is_complete || cutter.open_bytes() > u64::from(batch_size.preferred_max_bytes) {
        return Err(RestoreError::Contradiction("a cut is open that is complete"));
    }
    Ok(cutter)
}

fn read_flag(reader: &mut Reader) -> Result<bool, RestoreError> {
    match reader.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        other => Err(CodecError::Tag(other).into()),
    }
}

fn read_opening_votes(reader: &mut Reader, ordering: &Ordering) -> Result<OpeningVotes, RestoreError> {
    let mut votes = OpeningVotes::default();
    for _ in 0..read_count(reader, OPENING_VOTES_PER_REPLICA_MAX * ordering.view.n())? {
        let channel = read_channel(reader).map_err(RestoreError::Channel)?;
        let vote = OpeningVote { channel, replica: ReplicaId(reader.u16()?), genesis: reader.array()? };
        if ordering.chains.contains_key(&vote.channel) || !ordering.view.has(vote.replica) {
            return Err(RestoreError::Contradiction("an ask for an open channel, or of a stranger"));
        }
        if votes.on_vote(vote).is_none() {
            return Err(RestoreError::Contradiction("too many asks of one replica"));
        }
    }
    Ok(votes)
}

/// Reads a count. The caller reads the items one by one, so a false count allocates nothing.
fn read_count(reader: &mut Reader, count_max: usize) -> Result<usize, CodecError> {
    let count = reader.u32()? as usize;
    if count > count_max { Err(CodecError::Count(count as u64)) } else { Ok(count) }
}

impl From<ConfigBlockReject> for RestoreError {
    fn from(reject: ConfigBlockReject) -> Self {
        Self::ConfigBlock(Box::new(reject))
    }
}

/// The number of the snapshot format that this rule level uses. Each level has its own, so the number identifies the
/// level.
const fn format_of(level: Level) -> u16 {
    level.0 + 1
}

const LENGTH_BYTES: usize = 4;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use mod_smart::GroupId;

    use super::*;

    fn view() -> View {
        View::flat(GroupId([1; 32]), 4).unwrap()
    }

    #[test]
    fn parts_out_of_their_order_are_refused() {
        let mut ordering = Ordering::new(view());
        for name in ["a", "b"] {
            let channel = ChannelId::new(name).unwrap();
            ordering.opening_votes.on_vote(OpeningVote { channel, replica: ReplicaId(0), genesis: [1; 32] });
        }
        let snapshot = ordering.snapshot();
        assert!(Ordering::restore(view(), snapshot.clone()).is_ok());
        let (rest, votes) = snapshot.split_at(snapshot.len() - 2 * (LENGTH_BYTES + 1 + 2 + 32));
        let (first, second) = votes.split_at(votes.len() / 2);
        let swapped = Bytes::from([rest, second, first].concat());
        assert_matches!(Ordering::restore(view(), swapped), Err(RestoreError::Contradiction(_)));
    }
}
