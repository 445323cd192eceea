//! Genesis blocks for free ports, over the test keys that Fabric's tools made.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use fabric_channel::GenesisProfile;
use fabric_proto::ChannelId;
use orderer_node::client::EnvelopeFactory;
use orderer_node::dev::channel_profile;
use prost::Message as _;

use crate::crypto_folder::CryptoFolder;
pub use crate::crypto_folder::{ORDERER_MSP_ID, PEER_MSP_ID};

/// Cutting rules of a test channel.
#[derive(Clone, Debug)]
pub struct Cutting {
    /// Envelopes in a block.
    pub message_count_max: u32,
    /// Bytes that a block should not exceed.
    pub block_bytes_preferred: u32,
    /// How long an envelope may wait for its block to fill.
    pub timeout: Duration,
}

impl Default for Cutting {
    fn default() -> Self {
        Self { message_count_max: 25, block_bytes_preferred: 2 << 20, timeout: Duration::from_millis(250) }
    }
}

/// The folder of data that the tests of this crate read.
#[must_use]
pub fn data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data")
}

/// A crypto folder as cryptogen lays it out: four orderers, and User1 of Org1.
#[must_use]
pub fn crypto() -> PathBuf {
    data().join("crypto")
}

/// The folder of an orderer, counted from 1: `msp` and `tls` are in it.
#[must_use]
pub fn orderer(id: u32) -> PathBuf {
    CryptoFolder::at(&crypto()).orderer(id)
}

/// The authority of the orderers' server certificates.
#[must_use]
pub fn tls_authority() -> PathBuf {
    CryptoFolder::at(&crypto()).tls_authority()
}

/// Signs as User1 of Org1.
///
/// # Errors
/// The name is no channel's, or the keys are not there.
pub fn user(channel: &str) -> anyhow::Result<EnvelopeFactory> {
    Ok(EnvelopeFactory::load(ChannelId::new(channel)?, &user_msp(), PEER_MSP_ID)?)
}

/// The MSP folder of the administrator of the orderers' organisation.
#[must_use]
pub fn orderer_administrator_msp() -> PathBuf {
    CryptoFolder::at(&crypto()).orderer_administrator().0
}

/// The MSP folder of User1 of Org1.
#[must_use]
pub fn user_msp() -> PathBuf {
    CryptoFolder::at(&crypto()).user().0
}

/// The genesis block of a channel of type BFT: four orderers, the first at `port`, the others behind it.
///
/// # Errors
/// The keys are not there.
pub fn genesis(channel: &str, port: u16, cutting: &Cutting) -> anyhow::Result<Bytes> {
    genesis_of(channel, port, cutting, &(1..=ORDERERS).collect::<Vec<_>>())
}

/// The same with some of the orderers as consenters; node 1 would be at `port`, and so on.
///
/// # Errors
/// The keys are not there.
pub fn genesis_of(channel: &str, port: u16, cutting: &Cutting, ids: &[u16]) -> anyhow::Result<Bytes> {
    genesis_block(&profile_of(channel, port, cutting, ids)?)
}

/// What that block is made of.
///
/// # Errors
/// The keys are not there.
pub fn profile_of(channel: &str, port: u16, cutting: &Cutting, ids: &[u16]) -> anyhow::Result<GenesisProfile> {
    profile_with(&crypto(), channel, port, cutting, ids)
}

/// The same with the keys in this folder, laid out as cryptogen does.
///
/// # Errors
/// The keys are not there.
pub fn profile_with(
    keys: &Path,
    channel: &str,
    port: u16,
    cutting: &Cutting,
    ids: &[u16],
) -> anyhow::Result<GenesisProfile> {
    let mut profile = channel_profile(keys, ChannelId::new(channel)?, ids, |id| port + id - 1)?;
    profile.batch_size.max_message_count = cutting.message_count_max;
    profile.batch_size.preferred_max_bytes = cutting.block_bytes_preferred;
    profile.batch_timeout = cutting.timeout;
    Ok(profile)
}

/// The genesis block of a profile.
///
/// # Errors
/// Its keys do not make a channel.
pub fn genesis_block(profile: &GenesisProfile) -> anyhow::Result<Bytes> {
    // Equal profiles give equal blocks: nothing of a test depends on when it runs.
    let block = profile.block(1_750_000_000, [7; 24]).context("the keys do not make a channel")?;
    Ok(block.encode_to_vec().into())
}

/// How many orderers there are keys for.
pub const ORDERERS: u16 = 4;
