//! Derives the simulated channel from a real genesis block.

use std::cell::RefCell;
use std::num::NonZeroU32;

use anyhow::Context as _;
use blockcutter::{Command, Ordering, command};
use bytes::Bytes;
use fabric_channel::OrdererCapabilities;
use fabric_proto::common::signature_policy::{self, NOutOf};
use fabric_proto::common::{
    Block, BlockData, BlockHeader, ChannelHeader, ConfigEnvelope, ConfigGroup, Envelope, Header, HeaderType, Payload,
    Policy, SignatureHeader, SignaturePolicy, SignaturePolicyEnvelope, policy,
};
use fabric_proto::orderer::{BatchSize, BatchTimeout};
use fabric_proto::wire::push_content;
use fabric_proto::{ChannelId, block, canonical, metadata};
use mod_smart::{Client, InstanceId, View};
use prost::Message as _;

/// The name of the channel.
#[must_use]
pub fn channel() -> ChannelId {
    ChannelId::new(CHANNEL).unwrap_or_else(|error| unreachable!("a constant name is valid: {error}"))
}

/// The ordering application of this view with the channel open, whose blocks are small.
///
/// # Errors
/// The genesis block in the test data has an unexpected structure.
pub fn opened(view: &View, writers: Writers) -> anyhow::Result<Ordering> {
    opened_with(view, writers, &SMALL_BLOCKS)
}

/// The first block of that channel.
///
/// # Errors
/// The genesis block in the test data has an unexpected structure.
pub fn first_block(writers: Writers) -> anyhow::Result<Bytes> {
    genesis_block(writers, &SMALL_BLOCKS)
}

/// Like [`opened`], with blocks of this size.
///
/// # Errors
/// The genesis block in the test data has an unexpected structure.
pub fn opened_with(view: &View, writers: Writers, size: &BatchSize) -> anyhow::Result<Ordering> {
    thread_local! {
        /// Reading a channel's configuration takes longer than all else before a world begins.
        static OPENED: RefCell<Vec<(View, Writers, BatchSize, Ordering)>> = const { RefCell::new(Vec::new()) };
    }
    let known = OPENED.with_borrow(|opened| {
        let known = opened.iter().find(|(of, by, with, _)| of == view && *by == writers && with == size);
        known.map(|(.., ordering)| ordering.clone())
    });
    if let Some(known) = known {
        return Ok(known);
    }
    let mut ordering = Ordering::new(view.clone());
    let body = command::encode(&[Command::OpenChannel { channel: channel(), genesis: genesis_block(writers, size)? }]);
    for replica in view.replicas() {
        ordering.apply(InstanceId(1), Client::Replica(replica), &body, &mut Vec::new());
    }
    anyhow::ensure!(ordering.tip(&channel()).is_some(), "the channel did not open");
    OPENED.with_borrow_mut(|opened| opened.push((view.clone(), writers, *size, ordering.clone())));
    Ok(ordering)
}

/// Whose signatures the channel's policies require.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writers {
    /// Nobody: every envelope may be ordered, and every update made. Only blocks need signatures.
    Anybody,
    /// Members and administrators, as on a real channel.
    Members,
}

/// An ordinary envelope that nobody signed, made unique by its number.
#[must_use]
pub fn envelope(number: u64, data_bytes: usize) -> Bytes {
    let creator = Bytes::from_static(b"creator");
    let payload = payload(CHANNEL, HeaderType::EndorserTransaction, creator, number, vec![0xda; data_bytes]);
    canonical::encode(&payload, b"signature")
}

/// The payload of an envelope that is unique by its number.
pub(crate) fn payload(channel: &str, kind: HeaderType, creator: Bytes, number: u64, data: Vec<u8>) -> Vec<u8> {
    let channel_header =
        ChannelHeader { r#type: kind.into(), channel_id: channel.to_owned(), ..ChannelHeader::default() };
    let signature_header = SignatureHeader { creator, nonce: number.to_be_bytes().to_vec().into() };
    let header = Header {
        channel_header: channel_header.encode_to_vec().into(),
        signature_header: signature_header.encode_to_vec().into(),
    };
    Payload { header: Some(header), data: data.into() }.encode_to_vec()
}

/// Puts a policy that asks for no signature in the place of every one but that for blocks, which follows from the consenters.
fn free(group: &mut ConfigGroup) {
    let rule = SignaturePolicy { r#type: Some(signature_policy::Type::NOutOf(NOutOf::default())) };
    let policy = SignaturePolicyEnvelope { version: 0, rule: Some(rule), identities: Vec::new() };
    let value: Bytes = policy.encode_to_vec().into();
    for (_, entry) in group.policies.iter_mut().filter(|(name, _)| *name != "BlockValidation") {
        entry.policy = Some(Policy { r#type: policy::PolicyType::Signature.into(), value: value.clone() });
    }
    group.groups.values_mut().for_each(free);
}

/// A genesis block that is unique by its number, for a channel in which each envelope has its own block.
pub(crate) fn one_of_many(id: &ChannelId, number: u64, incarnation: Option<NonZeroU32>) -> anyhow::Result<Bytes> {
    let preferred_max_bytes = SMALL_BLOCKS.preferred_max_bytes + u32::try_from(number)?;
    let size = BatchSize { max_message_count: 1, preferred_max_bytes, ..SMALL_BLOCKS };
    genesis_of(id.as_str(), Writers::Anybody, &size, incarnation)
}

fn genesis_block(writers: Writers, size: &BatchSize) -> anyhow::Result<Bytes> {
    genesis_of(CHANNEL, writers, size, None)
}

/// The real genesis block, with blocks of this size and a quick timeout.
fn genesis_of(
    name: &str,
    writers: Writers,
    size: &BatchSize,
    incarnation: Option<NonZeroU32>,
) -> anyhow::Result<Bytes> {
    let real = Block::decode(&include_bytes!("../../../tests/data/bft/genesis.block")[..])?;
    let envelope = Envelope::decode(real.entries().first().context("a config block holds an envelope")?.clone())?;
    let mut payload = Payload::decode(envelope.payload)?;
    let mut header = payload.header.context("a payload has a header")?;
    let mut channel_header = ChannelHeader::decode(header.channel_header)?;
    channel_header.channel_id = name.to_owned();
    header.channel_header = channel_header.encode_to_vec().into();
    payload.header = Some(header);
    let mut config = ConfigEnvelope::decode(payload.data)?;
    let tree =
        config.config.as_mut().and_then(|config| config.channel_group.as_mut()).context("a config has a tree")?;
    if writers == Writers::Anybody {
        free(tree);
    }
    let orderer = tree.groups.get_mut("Orderer").context("a channel has an Orderer group")?;
    orderer.values.get_mut("BatchSize").context("a batch size")?.value = size.encode_to_vec().into();
    let timeout = BatchTimeout { timeout: "150ms".to_owned() };
    orderer.values.get_mut("BatchTimeout").context("a batch timeout")?.value = timeout.encode_to_vec().into();
    if let Some(incarnation) = incarnation {
        let capabilities = &mut orderer.values.get_mut("Capabilities").context("capabilities")?.value;
        let (mut entries, mut entry) = (capabilities.to_vec(), Vec::new());
        push_content(&mut entry, 1, OrdererCapabilities::incarnation_mark(incarnation).as_bytes());
        push_content(&mut entry, 2, &[]);
        push_content(&mut entries, 1, &entry);
        *capabilities = entries.into();
    }
    payload.data = config.encode_to_vec().into();
    let data = vec![canonical::encode(&payload.encode_to_vec(), b"signature")];
    let data_hash = Bytes::copy_from_slice(&block::data_hash(&data));
    let block = Block {
        header: Some(BlockHeader { number: 0, previous_hash: Bytes::new(), data_hash }),
        data: Some(BlockData { data }),
        metadata: Some(metadata::block_metadata(0, Bytes::new(), Vec::new())),
    };
    Ok(block.encode_to_vec().into())
}

/// Four envelopes to a block.
const SMALL_BLOCKS: BatchSize =
    BatchSize { max_message_count: 4, absolute_max_bytes: 100_000, preferred_max_bytes: 2_000 };

/// The channel of the real block.
pub const CHANNEL: &str = "bftch";
