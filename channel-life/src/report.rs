//! What a node tells the other members, and its frontends, about the work that it can do.
//!
//! Both reports are control messages (docs/internals/protocol.md#control-messages): earlier releases ignore them, and
//! bytes behind the known fields are ignored here. Nothing proves them, so they affect only the status that a node
//! shows, and never a vote.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::block::Tip;
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{InstanceId, ReplicaId, View};

use crate::forks::{self, SAMPLES_MAX};
use crate::notes::Genesis;

/// A member's report to the other members of its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberReport {
    /// Whether the sender's replica votes.
    pub votes: bool,
    /// The last instance that the sender's replica has delivered.
    pub delivered: InstanceId,
    /// The serialized identity with which the sender signs blocks; empty if it does not say.
    pub signer: Bytes,
    /// The public key of the sender's TLS client certificate; empty if it does not say.
    pub client_key: Bytes,
    /// The channels whose next block the sender would sign.
    pub channels: BTreeSet<ChannelId>,
    /// For each channel, some of the sender's block numbers with their header hashes, its newest block first. The
    /// others compare these [samples](forks::samples) to detect a fork.
    pub samples: BTreeMap<ChannelId, Vec<Tip>>,
    /// The channels whose blocks the sender signs but whose clients it does not serve. This must never keep another
    /// member from serving, or members would wait for each other. It only means that the others need not keep up with
    /// the sender's blocks.
    pub unserved: BTreeSet<ChannelId>,
    /// The members that the sender has no link with.
    pub unlinked: BTreeSet<ReplicaId>,
}

/// A node's report to a frontend in another process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FrontendReport {
    /// The serialized identity with which the node signs blocks; empty if it does not say.
    pub signer: Bytes,
    /// The public key of the node's TLS client certificate; empty if it does not say.
    pub client_key: Bytes,
    /// The channels that are open at the node, but for which it does not accept envelopes.
    pub unserved: BTreeSet<ChannelId>,
    /// For each channel whose name has been used before: the hash of the node's genesis block, and the offset that
    /// requests must add to their config sequence.
    pub bases: BTreeMap<ChannelId, (Genesis, u64)>,
    /// The node's newest block of each channel, also of a channel that has left the group. A channel whose ledger the
    /// node is still fetching is in `unserved` instead.
    pub tips: BTreeMap<ChannelId, Tip>,
}

impl MemberReport {
    /// The kind of the control frame that carries this report.
    pub const KIND: u8 = 130;

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.bool(self.votes);
        writer.u64(self.delivered.0);
        write(&mut writer, [&self.signer, &self.client_key], &self.channels);
        writer.count(self.samples.len().min(CHANNELS_MAX));
        for (channel, samples) in self.samples.iter().take(CHANNELS_MAX) {
            writer.bytes(channel.as_str().as_bytes());
            writer.count(samples.len().min(SAMPLES_MAX));
            samples.iter().take(SAMPLES_MAX).for_each(|sample| write_tip(&mut writer, sample));
        }
        write_names(&mut writer, &self.unserved);
        writer.count(self.unlinked.len());
        self.unlinked.iter().for_each(|member| writer.u16(member.0));
        writer.finish()
    }

    /// Decodes a report. The result shares no memory with `payload`.
    pub fn decode(payload: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(payload);
        let (votes, delivered) = (reader.bool()?, InstanceId(reader.u64()?));
        let ([signer, client_key], channels) = read(&mut reader)?;
        let of_channel = |reader: &mut Reader| Ok((reader.bytes()?, reader.list(SAMPLES_MAX, 8 + 32, read_tip)?));
        // Accept a report that ends before the block hashes, as some builds send it. Treating it as malformed would
        // close the link.
        let samples = if reader.left() == 0 { Vec::new() } else { reader.list(CHANNELS_MAX, 4 + 4, of_channel)? };
        let samples = samples.into_iter().filter_map(|(name, it)| Some((channel_named(&name)?, it))).collect();
        let (mut unserved, mut unlinked) = Default::default();
        if reader.left() > 0 {
            unserved = read_names(&mut reader)?;
            unlinked = reader.list(u16::MAX.into(), 2, Reader::u16)?.into_iter().map(ReplicaId).collect();
        }
        Ok(Self { votes, delivered, signer, client_key, channels, samples, unserved, unlinked })
    }

    #[must_use]
    pub fn samples_of(&self, channel: &ChannelId) -> &[Tip] {
        self.samples.get(channel).map_or(&[], Vec::as_slice)
    }

    /// Whether the two senders have different blocks of this channel under one number.
    #[must_use]
    pub fn contradicts(&self, other: &Self, channel: &ChannelId) -> bool {
        forks::contradict(self.samples_of(channel), other.samples_of(channel))
    }
}

impl FrontendReport {
    /// The kind of the control frame that carries this report.
    pub const KIND: u8 = 131;

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        write(&mut writer, [&self.signer, &self.client_key], &self.unserved);
        writer.count(self.bases.len().min(CHANNELS_MAX));
        for (channel, (genesis, base)) in self.bases.iter().take(CHANNELS_MAX) {
            writer.bytes(channel.as_str().as_bytes());
            writer.raw(genesis);
            writer.u64(*base);
        }
        writer.count(self.tips.len().min(CHANNELS_MAX));
        for (channel, tip) in self.tips.iter().take(CHANNELS_MAX) {
            writer.bytes(channel.as_str().as_bytes());
            write_tip(&mut writer, tip);
        }
        writer.finish()
    }

    /// Decodes a report. The result shares no memory with `payload`.
    pub fn decode(payload: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(payload);
        let ([signer, client_key], unserved) = read(&mut reader)?;
        let bases =
            reader.list(CHANNELS_MAX, 4 + 32 + 8, |reader| Ok((reader.bytes()?, (reader.array()?, reader.u64()?))))?;
        let bases = bases.iter().filter_map(|(name, base)| Some((channel_named(name)?, *base))).collect();
        let tips = reader.list(CHANNELS_MAX, 4 + 8 + 32, |reader| Ok((reader.bytes()?, read_tip(reader)?)))?;
        let tips = tips.iter().filter_map(|(name, tip)| Some((channel_named(name)?, *tip))).collect();
        Ok(Self { signer, client_key, unserved, bases, tips })
    }
}

/// Whether a frontend should refuse a channel's envelopes: some node does not serve the channel, and those that do are
/// too few to acknowledge an envelope. `serves` has an entry for each node that the frontend has a session with.
pub fn is_unserved(view: &View, serves: impl Iterator<Item = (ReplicaId, bool)>) -> bool {
    let (serving, refusing): (Vec<_>, Vec<_>) = serves.partition(|(_, serves)| *serves);
    !refusing.is_empty() && !view.can_acknowledge(serving.into_iter().map(|(replica, _)| replica).collect())
}

/// Encodes the sender's identity, TLS client key and channel names. Leaves out whatever exceeds a size limit, because a
/// malformed control message would close the link.
fn write(writer: &mut Writer, credentials: [&[u8]; 2], channels: &BTreeSet<ChannelId>) {
    for credential in credentials {
        writer.bytes(if credential.len() > CREDENTIAL_BYTES_MAX { &[] } else { credential });
    }
    write_names(writer, channels);
}

fn write_names(writer: &mut Writer, channels: &BTreeSet<ChannelId>) {
    writer.count(channels.len().min(CHANNELS_MAX));
    channels.iter().take(CHANNELS_MAX).for_each(|channel| writer.bytes(channel.as_str().as_bytes()));
}

fn write_tip(writer: &mut Writer, tip: &Tip) {
    writer.u64(tip.number);
    writer.raw(&tip.header_hash);
}

fn read_tip(reader: &mut Reader) -> Result<Tip, CodecError> {
    Ok(Tip { number: reader.u64()?, header_hash: reader.array()? })
}

fn read(reader: &mut Reader) -> Result<([Bytes; 2], BTreeSet<ChannelId>), CodecError> {
    let mut credential = || match reader.bytes()? {
        long if long.len() > CREDENTIAL_BYTES_MAX => Err(CodecError::Count(long.len() as u64)),
        credential => Ok(Bytes::copy_from_slice(&credential)),
    };
    let credentials = [credential()?, credential()?];
    Ok((credentials, read_names(reader)?))
}

fn read_names(reader: &mut Reader) -> Result<BTreeSet<ChannelId>, CodecError> {
    Ok(reader.list(CHANNELS_MAX, 4, Reader::bytes)?.iter().filter_map(|name| channel_named(name)).collect())
}

/// Parses a channel name in a report. `None` for a name that is invalid in this release, which is skipped because a
/// later release may allow it.
fn channel_named(name: &[u8]) -> Option<ChannelId> {
    ChannelId::new(str::from_utf8(name).ok()?).ok()
}

const CREDENTIAL_BYTES_MAX: usize = 64 << 10;

/// The most channels that a report lists. This is more than a process can serve.
const CHANNELS_MAX: usize = 4096;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn names(count: usize) -> BTreeSet<ChannelId> {
        (0..count).map(|number| ChannelId::new(&format!("c{number}")).unwrap()).collect()
    }

    #[test]
    fn the_bytes_of_a_report_stay_and_later_fields_are_ignored() {
        let report = MemberReport {
            votes: true,
            delivered: InstanceId(7),
            signer: Bytes::from_static(b"me"),
            client_key: Bytes::from_static(b"k"),
            channels: names(1),
            samples: names(1).into_iter().zip([vec![Tip { number: 9, header_hash: [5; 32] }]]).collect(),
            unserved: names(1),
            unlinked: [ReplicaId(3)].into(),
        };
        let work = b"\x01\0\0\0\0\0\0\0\x07\0\0\0\x02me\0\0\0\x01k\0\0\0\x01\0\0\0\x02c0";
        let sampled = [&work[..], b"\0\0\0\x01\0\0\0\x02c0\0\0\0\x01\0\0\0\0\0\0\0\x09", &[5; 32]].concat();
        let bytes = [&sampled[..], b"\0\0\0\x01\0\0\0\x02c0\0\0\0\x01\0\x03"].concat();
        assert_eq!(report.encode(), bytes[..]);
        assert_eq!(MemberReport::decode([&bytes[..], b"more"].concat().into()), Ok(report));
        let whole = (0..bytes.len()).filter(|length| MemberReport::decode(bytes[..*length].to_vec().into()).is_ok());
        assert_eq!(whole.collect::<Vec<_>>(), [work.len(), sampled.len()], "only the last fields may be missing");
    }

    #[test]
    fn the_bytes_of_a_report_to_a_frontend_stay_and_later_fields_are_ignored() {
        let report = FrontendReport {
            signer: Bytes::from_static(b"me"),
            client_key: Bytes::from_static(b"k"),
            unserved: names(1),
            bases: names(1).into_iter().zip([([4; 32], 7)]).collect(),
            tips: names(1).into_iter().zip([Tip { number: 9, header_hash: [5; 32] }]).collect(),
        };
        let (of_c0, number) = (&b"\0\0\0\x01\0\0\0\x02c0"[..], u64::to_be_bytes);
        let credentials = &b"\0\0\0\x02me\0\0\0\x01k"[..];
        let bytes = [credentials, of_c0, of_c0, &[4; 32], &number(7), of_c0, &number(9), &[5; 32]].concat();
        assert_eq!(report.encode(), bytes[..]);
        assert_eq!(FrontendReport::decode([&bytes[..], b"more"].concat().into()), Ok(report));
    }

    #[test]
    fn a_frontend_refuses_only_if_no_correct_node_serves() {
        let view = View::flat(mod_smart::GroupId([1; 32]), 4).unwrap();
        let (yes, no) = (true, false);
        let refuses = |serves: &[bool]| is_unserved(&view, view.replicas().zip(serves.iter().copied()));
        assert!(!refuses(&[no, yes, yes]), "one Byzantine member stops nothing");
        assert!(refuses(&[no, no, no, yes]), "one Byzantine member keeps nothing in service");
        assert!(refuses(&[no, no]) && !refuses(&[]));
    }

    #[test]
    fn a_report_beyond_the_bounds_is_shortened_and_can_be_read() {
        let report = FrontendReport {
            signer: vec![1; CREDENTIAL_BYTES_MAX + 1].into(),
            unserved: names(CHANNELS_MAX + 1),
            ..Default::default()
        };
        let read = FrontendReport::decode(report.encode()).unwrap();
        assert_eq!((read.signer.len(), read.unserved.len()), (0, CHANNELS_MAX));
    }
}
