//! The join block of a channel, with this node's membership in it.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use block_store::group::{OrderingGroup, ordering_group};
use bytes::Bytes;
use fabric_channel::config_transaction::EnvelopeSigner as _;
use fabric_channel::{ChannelConfig, ConfigError};
use fabric_proto::common::Block;
use frontend_shim::identity::signing::{SigningIdentity, SigningKey};
use frontend_shim::identity::token::TokenKey;
use mod_smart::ReplicaId;
use prost::Message as _;

use crate::execution::signer::SignatureStyle;

/// A config block that an administrator trusts.
#[derive(Clone, Debug)]
pub(crate) struct JoinBlock {
    /// The block's number. A channel is joined with its genesis block or with a later config block.
    pub(crate) number: u64,
    /// The hash of its header.
    pub(crate) header_hash: [u8; 32],
    /// The configuration in the block.
    pub(crate) config: ChannelConfig,
    /// The block, byte for byte.
    pub(crate) encoded: Bytes,
}

impl JoinBlock {
    /// Reads a config block.
    pub(crate) fn decode(encoded: Bytes) -> Result<Self, String> {
        let block = Block::decode(encoded.clone()).map_err(|error| format!("it is not a block: {error}"))?;
        let config = ChannelConfig::from_past_block(&block).map_err(|error| error.to_string())?;
        let header = block.header.ok_or("it has no header")?;
        Ok(Self { number: header.number, header_hash: header.hash(), config, encoded })
    }
}

/// Which member of a group this node is, and the key by which the channel configuration identifies it.
#[derive(Clone, Debug)]
pub struct Membership {
    /// This node's replica number in the group.
    pub me: ReplicaId,
    /// The private key of our pinned public key.
    pub pinned: Arc<SigningKey>,
}

/// The keys by which a channel may identify this node as a consenter: that of its enrolment identity (type BFT), or of
/// its TLS certificate (type etcdraft).
#[derive(Clone, Debug)]
pub(crate) struct OurKeys {
    pub(crate) identity: Arc<SigningIdentity>,
    /// False at a standalone frontend, which is no member of a group even if it has a member's keys.
    pub(crate) may_vote: bool,
    /// The key of the TLS server certificate. A standalone frontend has none.
    pub(crate) tls: Arc<ArcSwapOption<SigningKey>>,
}

impl OurKeys {
    pub(crate) fn of_node(identity: &Arc<SigningIdentity>, tls: Option<Arc<SigningKey>>) -> Self {
        Self { identity: Arc::clone(identity), may_vote: true, tls: Arc::new(tls.into()) }
    }

    /// The serialised identity.
    pub(crate) fn serialised(&self) -> Bytes {
        self.identity.creator()
    }

    /// The HSM token that holds the enrolment key, if one does.
    pub(crate) fn token(&self) -> Option<&TokenKey> {
        self.identity.key().token()
    }

    /// Finds this node among the consenters. Keys are compared, not certificates, so a renewed certificate changes
    /// nothing.
    pub(crate) fn membership(&self, group: &OrderingGroup) -> Option<Membership> {
        let tls = self.tls.load_full();
        let keys = std::iter::once(self.identity.key()).chain(&tls);
        for key in keys.filter(|_| self.may_vote) {
            let ours = |pinned: &Bytes| pinned.as_ref() == key.spki_der();
            if let Some(at) = group.consenters().iter().position(|consenter| ours(consenter.pinned_key())) {
                return Some(Membership { me: ReplicaId(u16::try_from(at).ok()?), pinned: Arc::clone(key) });
            }
        }
        None
    }
}

/// How this consenter names itself in block signatures: by its id wherever peers understand that, and otherwise by its
/// full identity.
pub(crate) fn signature_style(config: &ChannelConfig, group: &OrderingGroup, me: ReplicaId) -> SignatureStyle {
    let consenter = group.consenter(me).filter(|consenter| config.has_bft_capability() && consenter.identity.is_some());
    consenter.map_or(SignatureStyle::Creator, |consenter| SignatureStyle::Identifier(consenter.id))
}

/// Refuses a configuration of type `solo` or `kafka`, with this remedy.
pub(crate) fn check_type(config: &ChannelConfig, remedy: &str) -> Result<(), String> {
    config
        .legacy_type()
        .map_or(Ok(()), |it| Err(format!("{}; {remedy}", ConfigError::UnknownConsensusType(it.to_owned()))))
}

/// The group of the consenters of a configuration.
pub(crate) fn group_of(config: &ChannelConfig) -> Result<OrderingGroup, String> {
    ordering_group(config).map_err(|error| error.to_string())
}
