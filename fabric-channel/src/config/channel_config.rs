//! What an orderer needs to know of a channel, in typed values.
//!
//! Adds to [`Bundle`] the conditions under which this service can order a channel: capabilities it knows, a consensus
//! type it supports, options that parse, a consenter set without ambiguity, a BlockValidation policy. See
//! fabric-channel/CONTRACT.md#valid-configurations, fabric-channel/CONTRACT.md#bft-options and
//! fabric-channel/CONTRACT.md#bft-consenters.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use fabric_proto::common::{Block, Config, SignaturePolicyEnvelope, policy};
use fabric_proto::etcdraft::ConfigMetadata;
use fabric_proto::orderer::consensus_type::State;
use fabric_proto::{ChannelId, Envelope, go};
use thiserror::Error;

use crate::config::bft_options::{BftOptions, BftOptionsError};
use crate::config::bundle::Bundle;
use crate::config::bundle_error::BundleError;
use crate::config::capabilities::OrdererCapabilities;
use crate::config::consenter::{self, Consenter, ConsentersError};
use crate::config::content::ConfigContent;
use crate::config::named_settings::{NamedSettings, SettingsMarkError};
use crate::config::orderer_group::{BatchSize, OrdererGroup, OrdererOrganization};
use crate::config_tree::PolicyBody;
use crate::limits::CONSENTERS_MAX;
use crate::msp::manager::Msps;
use crate::policy::block_validation::{BlockPolicy, policy_of_mapping};
use crate::wire_fields::contents;

/// The configuration of a channel that this service can order. A clone copies the consenter list, so clone it once per
/// configuration and not per envelope.
#[derive(Debug, Clone)]
pub struct ChannelConfig {
    bundle: Arc<Bundle>,
    orderer: Arc<OrdererGroup>,
    /// A copy of the orderer group's few capabilities, because a `const fn` cannot look into an `Arc`.
    capabilities: OrdererCapabilities,
    consensus: ConsensusType,
    state: ConsensusState,
    consenters: Vec<Consenter>,
    block_policy: BlockPolicy,
    named_settings: Option<NamedSettings>,
    /// Cache of the next configuration, with the digest of the CONFIG envelope that leads to it.
    successor: Arc<OnceLock<([u8; 32], Arc<Self>)>>,
}

/// The consensus type in the configuration, with its metadata.
#[derive(Debug, Clone, PartialEq)]
pub enum ConsensusType {
    /// Type `BFT`, Fabric v3.
    Bft {
        /// The options in the consensus metadata.
        options: BftOptions,
    },
    /// Type `etcdraft`: the only type that peers of v2.5 networks accept, whichever service orders.
    EtcdRaft {
        /// The consenters and options, as written in the configuration.
        metadata: ConfigMetadata,
    },
}

/// Whether ordinary envelopes are ordered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsensusState {
    /// All envelopes are ordered.
    Normal,
    /// Only configuration updates by administrators are ordered.
    Maintenance,
}

/// Why a channel cannot be ordered with this configuration.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ConfigError {
    /// The block does not hold a configuration.
    #[error("not a configuration block: {0}")]
    NotAConfigBlock(String),
    /// The configuration is invalid for every peer and orderer.
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// The configuration has no orderer group.
    #[error("/Channel/Orderer is missing")]
    NoOrdererGroup,
    /// A capability that this service does not support.
    #[error("{group}/Capabilities: capability {name:?} is not supported")]
    UnknownCapability {
        /// Path of the group that has the capability.
        group: &'static str,
        name: String,
    },
    /// A type other than BFT and etcdraft.
    #[error("/Channel/Orderer/ConsensusType: type {0:?} is not supported, only \"BFT\" and \"etcdraft\" are")]
    UnknownConsensusType(String),
    /// Type BFT without channel capability V3_0, outside maintenance.
    #[error("/Channel/Orderer/ConsensusType: type BFT needs channel capability V3_0")]
    BftWithoutCapability,
    /// A consenter mapping without channel capability V3_0; older peers stop at the unknown value.
    #[error("/Channel/Orderer/Orderers: needs channel capability V3_0")]
    MappingWithoutCapability,
    /// A state other than normal and maintenance.
    #[error("/Channel/Orderer/ConsensusType: state {0} is not known")]
    UnknownState(i32),
    /// The BFT options are invalid.
    #[error("/Channel/Orderer/ConsensusType: {0}")]
    BftOptions(#[from] BftOptionsError),
    /// The etcdraft metadata does not parse.
    #[error("/Channel/Orderer/ConsensusType: the metadata does not parse as etcdraft metadata")]
    RaftMetadata,
    /// The consenter set is invalid.
    #[error("{path}: {why}")]
    Consenters {
        /// Path of the value that lists the consenters.
        path: &'static str,
        why: ConsentersError,
    },
    /// There is no BlockValidation policy, so no block could be verified.
    #[error("/Channel/Orderer: policy BlockValidation is missing")]
    NoBlockValidation,
    /// The mark of the shared settings is malformed, or there are several.
    #[error("/Channel/Orderer/Capabilities: {0}")]
    SettingsMark(#[from] SettingsMarkError),
}

impl ChannelConfig {
    /// Reads the configuration out of a configuration block, by [`Bundle::from_stored`]. Signatures are not verified.
    pub fn from_block(block: &Block) -> Result<Self, ConfigError> {
        Self::from_bundle(bundle_of(block)?)
    }

    /// Like [`Self::from_block`], for a block of a chain's history. A configuration of type `solo` or `kafka` serves
    /// only to verify its blocks, and is read as one of type `etcdraft` without consenters.
    pub fn from_past_block(block: &Block) -> Result<Self, ConfigError> {
        let bundle = Arc::new(bundle_of(block)?);
        let is_legacy = |orderer: &Arc<OrdererGroup>| matches!(&*orderer.consensus_type.r#type, "solo" | "kafka");
        let Some(orderer) = bundle.shared_orderer().filter(is_legacy) else { return Self::from_shared(bundle) };
        check_capabilities(&bundle, &orderer)?;
        Self::assemble(bundle, orderer, ConsensusType::EtcdRaft { metadata: ConfigMetadata::default() }, Vec::new())
    }

    /// The consensus type if it is `solo` or `kafka`, which only [`Self::from_past_block`] accepts.
    #[must_use]
    pub fn legacy_type(&self) -> Option<&str> {
        self.consenters.is_empty().then_some(&self.orderer.consensus_type.r#type)
    }

    /// Parses and validates a `Config` message.
    pub fn from_config(channel_id: &str, config: &Config) -> Result<Self, ConfigError> {
        Self::from_bundle(Bundle::new(channel_id, config)?)
    }

    /// Reads the orderer's part of a valid configuration.
    pub fn from_bundle(bundle: Bundle) -> Result<Self, ConfigError> {
        Self::from_shared(Arc::new(bundle))
    }

    /// Reads the orderer's part of a valid configuration, sharing the bundle with the caller.
    pub(crate) fn from_shared(bundle: Arc<Bundle>) -> Result<Self, ConfigError> {
        let orderer = bundle.shared_orderer().ok_or(ConfigError::NoOrdererGroup)?;
        check_capabilities(&bundle, &orderer)?;
        count_consenters(&bundle, &orderer)?;
        let consensus = read_consensus_type(&bundle, &orderer)?;
        let mut consenters = read_consenters(&consensus, &orderer, &bundle)?;
        if !bundle.capabilities().has_bft() {
            consenters.iter_mut().for_each(|consenter| consenter.identity = None);
        }
        Self::assemble(bundle, orderer, consensus, consenters)
    }

    fn assemble(
        bundle: Arc<Bundle>,
        orderer: Arc<OrdererGroup>,
        consensus: ConsensusType,
        consenters: Vec<Consenter>,
    ) -> Result<Self, ConfigError> {
        let block_policy = bundle
            .policies()
            .policy(BLOCK_VALIDATION)
            .map(|policy| BlockPolicy::new(Arc::clone(policy)))
            .ok_or(ConfigError::NoBlockValidation)?;
        Ok(Self {
            state: read_state(&orderer)?,
            named_settings: orderer.capabilities.settings()?,
            capabilities: orderer.capabilities.clone(),
            bundle,
            orderer,
            consensus,
            consenters,
            block_policy,
            successor: Arc::default(),
        })
    }

    /// The cached configuration that the CONFIG envelope with this digest leads to. The cache pays because an envelope
    /// is validated at admission and again when it is ordered, with the same result.
    pub(crate) fn known_successor(&self, envelope: &[u8; 32]) -> Option<Arc<Self>> {
        self.successor.get().filter(|(known, _)| known == envelope).map(|(_, next)| Arc::clone(next))
    }

    /// The configuration that the CONFIG envelope with this digest leads to, if it is cached as the successor of this
    /// configuration, or of one of its cached successors.
    #[must_use]
    pub fn known_descendant(&self, envelope: &[u8; 32]) -> Option<Arc<Self>> {
        let mut known = self.successor.get();
        while let Some((digest, next)) = known {
            if digest == envelope {
                return Some(Arc::clone(next));
            }
            known = next.successor.get();
        }
        None
    }

    /// Caches `next` as the result of the CONFIG envelope with the digest `envelope`. Only the first successor is kept:
    /// a configuration rarely has two.
    pub(crate) fn remember_successor(&self, envelope: [u8; 32], next: &Arc<Self>) {
        self.successor.get_or_init(|| (envelope, Arc::clone(next)));
    }

    /// The underlying bundle, with all that is not specific to ordering.
    #[must_use]
    pub fn bundle(&self) -> &Arc<Bundle> {
        &self.bundle
    }

    /// The name of the channel that this configuration belongs to.
    #[must_use]
    pub fn channel_id(&self) -> &ChannelId {
        self.bundle.channel_id()
    }

    /// How many configuration updates led here.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.bundle.sequence()
    }

    /// The capabilities of the orderer group, including the group marks, which select the channel's ordering group.
    #[must_use]
    pub const fn orderer_capabilities(&self) -> &OrdererCapabilities {
        &self.capabilities
    }

    /// The consensus settings that the configuration fixes for all nodes, if it does. They override the local settings
    /// of nodes and frontends.
    #[must_use]
    pub const fn named_settings(&self) -> Option<&NamedSettings> {
        self.named_settings.as_ref()
    }

    /// Whether the configuration has a group mark (`MOD_SMART_…`). Releases whose replicated rules end below level 4
    /// cannot read such a configuration.
    #[must_use]
    pub fn has_group_marks(&self) -> bool {
        self.orderer.capabilities.group_marks().next().is_some()
    }

    /// Whether the channel has type BFT and still lacks capability V3_0, which is valid only in maintenance. Peers then
    /// read no consenter ids in signatures. So the consenters have no identities, and are recognised and sign as on
    /// etcdraft.
    #[must_use]
    pub fn awaits_bft_capability(&self) -> bool {
        matches!(self.consensus, ConsensusType::Bft { .. }) && !self.has_bft_capability()
    }

    /// Whether releases before 0.3.0 cannot read this configuration.
    #[must_use]
    pub fn bars_earlier_releases(&self) -> bool {
        self.msps().has_idemix_under_v3() || self.awaits_bft_capability()
    }

    /// The names that distinguish the channel's ordering group from other groups with the same consenters: the
    /// `MOD_SMART_…` marks, and [`Self::RELEASE_MARK`] if releases before 0.3.0 cannot read the configuration. So those
    /// releases never compute the id of a group whose channels they cannot read.
    pub fn marks_of_group(&self) -> impl Iterator<Item = &str> {
        self.orderer.capabilities.group_marks().chain(self.bars_earlier_releases().then_some(Self::RELEASE_MARK))
    }

    /// A name that goes into the ordering group's id if releases before 0.3.0 cannot read the configuration. No
    /// capability can be mistaken for it.
    pub const RELEASE_MARK: &'static str = "since 0.3";

    /// The limits by which blocks are cut.
    #[must_use]
    pub fn batch_size(&self) -> BatchSize {
        self.orderer.batch_size
    }

    /// How long an envelope may wait for its block to fill; positive.
    #[must_use]
    pub fn batch_timeout(&self) -> Duration {
        self.orderer.batch_timeout
    }

    /// The time after which a block is cut even if it is not full: the batch timeout, or on type BFT
    /// `request_batch_max_interval` if that is shorter (fabric-channel/CONTRACT.md#block-cutting).
    #[must_use]
    pub fn cut_timeout(&self) -> Duration {
        let timeout = self.batch_timeout();
        match self.consensus() {
            ConsensusType::Bft { options } => timeout.min(options.request_batch_max_interval),
            ConsensusType::EtcdRaft { .. } => timeout,
        }
    }

    /// The consensus type with its options.
    #[must_use]
    pub fn consensus(&self) -> &ConsensusType {
        &self.consensus
    }

    /// Whether the channel is in normal operation or in maintenance.
    #[must_use]
    pub fn state(&self) -> ConsensusState {
        self.state
    }

    /// The replicas, sorted by id.
    #[must_use]
    pub fn consenters(&self) -> &[Consenter] {
        &self.consenters
    }

    /// Organizations that run orderers, by group name, with their endpoints for clients.
    #[must_use]
    pub fn orderer_organizations(&self) -> &BTreeMap<String, OrdererOrganization> {
        &self.orderer.organizations
    }

    /// Channel-wide orderer addresses for clients, `host:port`. Empty under capability V3_0, which forbids them.
    #[must_use]
    pub fn orderer_addresses(&self) -> &[String] {
        self.bundle.orderer_addresses()
    }

    /// Every address at which clients find the ordering service: those of the organizations in order of their
    /// names, then the global ones.
    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        let organizations = self.orderer.organizations.values();
        organizations
            .flat_map(|organization| &organization.endpoints)
            .chain(self.bundle.orderer_addresses())
            .map(String::as_str)
    }

    /// The MSPs of all organizations.
    #[must_use]
    pub fn msps(&self) -> &Msps {
        self.bundle.msps()
    }

    /// True if an MSP belongs to an organization that runs orderers.
    #[must_use]
    pub fn is_orderer_msp(&self, msp_id: &str) -> bool {
        let mut organizations = self.orderer.organizations.values();
        organizations.any(|organization| organization.msp_id == msp_id)
    }

    /// The policy that block signatures have to satisfy.
    #[must_use]
    pub fn block_policy(&self) -> &BlockPolicy {
        &self.block_policy
    }

    /// True if the channel has capability V3_0, on which signatures may name their signer by consenter id.
    #[must_use]
    pub fn has_bft_capability(&self) -> bool {
        self.bundle.capabilities().has_bft()
    }

    /// True if BlockValidation is exactly the policy derived from the consenter mapping, which Fabric requires of every
    /// update of a BFT channel (fabric-channel/CONTRACT.md#block-validation-policy). False on other types.
    #[must_use]
    pub fn has_derived_block_policy(&self) -> bool {
        let Some(mapping) = &self.orderer.consenter_mapping else {
            return false;
        };
        let derived = policy_of_mapping(mapping);
        let configured = self
            .bundle
            .tree()
            .group("Orderer")
            .and_then(|orderer| orderer.policies.get("BlockValidation"))
            .and_then(|entry| entry.policy.as_ref());
        let is_bft = matches!(self.consensus, ConsensusType::Bft { .. });
        is_bft && configured.is_some_and(|configured| is_same_signature_policy(configured, &derived))
    }
}

/// Compares two signature policies by their decoded content, not by their encoding.
fn is_same_signature_policy(left: &PolicyBody, right: &fabric_proto::common::Policy) -> bool {
    let decode = |value: &Bytes| go::decode::<SignaturePolicyEnvelope>(value.clone()).ok();
    let signature = i32::from(policy::PolicyType::Signature);
    left.kind == signature
        && right.r#type == signature
        && decode(&left.value).is_some_and(|policy| Some(policy) == decode(&right.value))
}

/// The bundle in a configuration block, without the checks that are specific to ordering.
pub(crate) fn bundle_of(block: &Block) -> Result<Bundle, ConfigError> {
    let [entry] = block.entries() else {
        let count = block.entries().len();
        let why = format!("it holds {count} entries instead of one");
        return Err(ConfigError::NotAConfigBlock(why));
    };
    let malformed = |why: &dyn std::fmt::Display| ConfigError::NotAConfigBlock(why.to_string());
    let envelope = Envelope::decode(entry.clone()).map_err(|why| malformed(&why))?;
    if !envelope.is_config() {
        let why = format!("its envelope is of header type {}", envelope.header_type());
        return Err(ConfigError::NotAConfigBlock(why));
    }
    let tree = ConfigContent::decode(envelope.data())
        .map_err(|why| malformed(&why))?
        .config
        .ok_or_else(|| malformed(&"its envelope holds no configuration"))?;
    Ok(Bundle::from_stored(envelope.channel_id(), tree)?)
}

fn check_capabilities(bundle: &Bundle, orderer: &OrdererGroup) -> Result<(), ConfigError> {
    if let Some(name) = bundle.capabilities().unknown() {
        return Err(ConfigError::UnknownCapability { group: "/Channel", name: name.to_owned() });
    }
    if let Some(name) = orderer.capabilities.unknown() {
        return Err(ConfigError::UnknownCapability { group: "/Channel/Orderer", name: name.to_owned() });
    }
    if orderer.consenter_mapping.is_some() && !may_be_bft(bundle, orderer) {
        return Err(ConfigError::MappingWithoutCapability);
    }
    Ok(())
}

/// Whether type BFT is allowed. Fabric lets the type change before capability V3_0 is set. Here that is allowed only in
/// maintenance.
fn may_be_bft(bundle: &Bundle, orderer: &OrdererGroup) -> bool {
    let configured = &orderer.consensus_type;
    bundle.capabilities().has_bft() || configured.r#type == "BFT" && configured.state == i32::from(State::Maintenance)
}

/// Refuses too many consenters before they are decoded: an empty one is two bytes encoded, and over a hundred decoded.
fn count_consenters(bundle: &Bundle, orderer: &OrdererGroup) -> Result<(), ConfigError> {
    let mapping = bundle.tree().group("Orderer").and_then(|group| group.values.get("Orderers"));
    let (path, list) = match (orderer.consensus_type.r#type.as_str(), mapping) {
        ("etcdraft", _) => (RAFT_PATH, &orderer.consensus_type.metadata),
        ("BFT", Some(mapping)) => (MAPPING_PATH, &mapping.value),
        _ => return Ok(()),
    };
    match contents(list, 1).count() {
        0..=CONSENTERS_MAX => Ok(()),
        count => Err(ConfigError::Consenters { path, why: ConsentersError::TooMany(count) }),
    }
}

fn read_consensus_type(bundle: &Bundle, orderer: &OrdererGroup) -> Result<ConsensusType, ConfigError> {
    let configured = &orderer.consensus_type;
    match configured.r#type.as_str() {
        "BFT" if !may_be_bft(bundle, orderer) => Err(ConfigError::BftWithoutCapability),
        "BFT" => Ok(ConsensusType::Bft { options: BftOptions::from_metadata(&configured.metadata)? }),
        "etcdraft" => Ok(ConsensusType::EtcdRaft {
            metadata: go::decode::<ConfigMetadata>(configured.metadata.clone())
                .map_err(|_| ConfigError::RaftMetadata)?,
        }),
        other => Err(ConfigError::UnknownConsensusType(other.to_owned())),
    }
}

fn read_state(orderer: &OrdererGroup) -> Result<ConsensusState, ConfigError> {
    match State::try_from(orderer.consensus_type.state) {
        Ok(State::Normal) => Ok(ConsensusState::Normal),
        Ok(State::Maintenance) => Ok(ConsensusState::Maintenance),
        Err(_) => Err(ConfigError::UnknownState(orderer.consensus_type.state)),
    }
}

fn read_consenters(
    consensus: &ConsensusType,
    orderer: &OrdererGroup,
    bundle: &Bundle,
) -> Result<Vec<Consenter>, ConfigError> {
    let (msps, origin) = (bundle.msps(), bundle.origin);
    let (path, consenters) = match consensus {
        ConsensusType::Bft { .. } => {
            let mapping = orderer.consenter_mapping.clone().unwrap_or_default();
            (MAPPING_PATH, consenter::read_mapping(&mapping, msps, origin))
        }
        ConsensusType::EtcdRaft { metadata } => {
            (RAFT_PATH, consenter::read_raft(metadata, &orderer.organizations, msps, origin))
        }
    };
    consenters.map_err(|why| ConfigError::Consenters { path, why })
}

const BLOCK_VALIDATION: &str = "/Channel/Orderer/BlockValidation";
const MAPPING_PATH: &str = "/Channel/Orderer/Orderers";
const RAFT_PATH: &str = "/Channel/Orderer/ConsensusType";
