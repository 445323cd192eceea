//! All checks that an orderer applies to a configuration update, in Fabric's order.
//!
//! ```text
//! update               the algorithm: read set, versions, authorisation      peers repeat this
//! bundle               the result is a valid configuration                   peers repeat this
//! resources            capabilities are known, there is an orderer group
//! transition           it may follow the present one
//! consensus metadata   (now of type etcdraft) options, consenters
//! maintenance          state and type change one at a time
//! BFT                  (now of type BFT) BlockValidation matches the consenters
//! ```
//!
//! A frontend runs this when it admits an update, a replica before it votes for the result, each against the
//! configuration in force; with [`ExpiryCheck::Skip`] the outcome depends on nothing else.
//! [`ConfigChange::check_orderable`] also refuses configurations that Fabric accepts and its orderers then halt on. See
//! fabric-channel/CONTRACT.md#config-transactions, fabric-channel/CONTRACT.md#config-transitions and
//! fabric-channel/CONTRACT.md#validation-at-ordering.

use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::etcdraft::ConfigMetadata;
use fabric_proto::{Envelope, EnvelopeError, canonical};
use thiserror::Error;

use crate::allowlist::{self, Unlisted};
use crate::config::bundle::Bundle;
use crate::config::bundle_error::BundleError;
use crate::config::channel_config::{ChannelConfig, ConfigError, ConsensusType};
use crate::config::content::ConfigContent;
use crate::config::go_duration::{self, DurationError};
use crate::config::orderer_group::OrdererGroup;
use crate::config_tree::TreeError;
use crate::update::bft_rules::{self, BftUpdateError};
use crate::update::element::ElementKey;
use crate::update::error::UpdateError;
use crate::update::evaluation::{propose, propose_effective};
use crate::update::maintenance::{self, MaintenanceError};
use crate::update::raft_rules::{self, ExpiryCheck, RaftMetadataError};
use crate::update::result::ProposedConfig;
use crate::update::transition::{self, TransitionError};

/// An authorised change to a configuration that Fabric's orderers and peers accept.
#[derive(Debug, Clone)]
pub struct ConfigChange {
    proposed: ProposedConfig,
    next: Arc<Bundle>,
    /// Whether all releases of Fabric agree on the update's signers and on what it changes, according to the
    /// [`allowlist`].
    listed: Result<(), Unlisted>,
}

/// Why an update is refused, by the first check it fails.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ChangeError {
    /// The update algorithm refuses the update.
    #[error(transparent)]
    Update(#[from] UpdateError),
    /// The resulting configuration is invalid.
    #[error("the configuration that the update leads to is not valid: {0}")]
    Bundle(#[from] BundleError),
    /// The resulting configuration is not supported by this program.
    #[error("the configuration that the update leads to is not supported: {0}")]
    Resources(#[from] ResourcesError),
    /// The resulting configuration may not follow the present one.
    #[error(transparent)]
    Transition(#[from] TransitionError),
    /// The update breaks a rule for the options or consenters of type etcdraft.
    #[error("/Channel/Orderer/ConsensusType: {0}")]
    RaftMetadata(#[from] RaftMetadataError),
    /// The update breaks a rule of maintenance mode.
    #[error(transparent)]
    Maintenance(#[from] MaintenanceError),
    /// The update breaks a rule for the consenters, BlockValidation or options of type BFT.
    #[error(transparent)]
    Bft(#[from] BftUpdateError),
}

/// Why an orderer does not support a configuration.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ResourcesError {
    /// The configuration has no orderer group.
    #[error("/Channel/Orderer is missing")]
    NoOrdererGroup,
    /// An orderer capability is unknown.
    #[error("/Channel/Orderer/Capabilities: capability {0:?} is not known")]
    OrdererCapability(String),
    /// A channel capability is unknown.
    #[error("/Channel/Capabilities: capability {0:?} is not known")]
    ChannelCapability(String),
}

/// Why this service refuses an update that Fabric would accept.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OrderableError {
    /// The update would change nothing but the sequence.
    #[error("the update has no effect: no group lists {0}, which it adds")]
    NoEffect(ElementKey),
    /// Fabric's orderers would halt at the resulting configuration, or peers of an older version would stop.
    #[error("no orderer could go on with the configuration that the update leads to: {0}")]
    Config(#[from] ConfigError),
    /// The channel changes to type BFT with a configuration that breaks the rules for updates of BFT channels.
    #[error(transparent)]
    Bft(#[from] BftUpdateError),
    /// Releases of Fabric may read the update or its result differently.
    #[error(transparent)]
    Unlisted(#[from] Unlisted),
    /// The tick interval is negative, with which orderers of type etcdraft do not start.
    #[error("/Channel/Orderer/ConsensusType: option tick_interval: {0}")]
    TickInterval(DurationError),
}

/// Why the content of a CONFIG transaction is not what its update leads to.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RecomputeError {
    /// The content does not parse.
    #[error("the content of the configuration transaction: {0}")]
    Content(#[from] TreeError),
    /// The transaction has no `last_update`.
    #[error("the transaction does not say which update led to its configuration")]
    NoLastUpdate,
    /// `last_update` does not decode as an envelope.
    #[error("the update that led to the configuration: {0}")]
    Envelope(#[from] EnvelopeError),
    /// The update is refused.
    #[error(transparent)]
    Change(#[from] ChangeError),
    /// The recomputed content differs, in meaning or only in encoding.
    #[error("the update that it names leads to another configuration, or to the same one in other bytes")]
    Mismatch,
}

impl ConfigChange {
    /// Evaluates an update against the present configuration, with the verdict of a Fabric orderer.
    ///
    /// The filters for all envelopes (size, signature, writers) come before and are not repeated.
    pub fn evaluate(current: &Bundle, envelope: &Envelope, expiry: ExpiryCheck) -> Result<Self, ChangeError> {
        Self::check(current, propose(current, envelope)?, expiry)
    }

    /// Evaluates an update for an orderer. Unlike [`Self::evaluate`], it returns [`OrderableError::NoEffect`] for an
    /// update without effect at once, before the next configuration is built.
    pub fn evaluate_effective(
        current: &Bundle,
        envelope: &Envelope,
        expiry: ExpiryCheck,
    ) -> Result<Result<Self, OrderableError>, ChangeError> {
        match propose_effective(current, envelope)? {
            Ok(proposed) => Self::check(current, proposed, expiry).map(Ok),
            Err(added) => Ok(Err(OrderableError::NoEffect(added))),
        }
    }

    fn check(current: &Bundle, proposed: ProposedConfig, expiry: ExpiryCheck) -> Result<Self, ChangeError> {
        let next = current.followed_by(proposed.shared_config())?;
        let next_orderer = check_resources(&next)?;
        transition::check(current, &next)?;
        let orderer = current.orderer().ok_or(ResourcesError::NoOrdererGroup)?;
        let consensus_type = orderer.consensus_type().r#type.as_str();
        if consensus_type == "etcdraft" {
            raft_rules::check(orderer, next_orderer, next.msps(), expiry)?;
        }
        maintenance::check(orderer, next_orderer, proposed.write_set())?;
        if consensus_type == "BFT" {
            bft_rules::check(proposed.config())?;
        }
        let listed = allowlist::check_change(current, &next).and_then(|()| proposed.check_authorisation(current));
        Ok(Self { proposed, next: Arc::new(next), listed })
    }

    /// Evaluates the update inside a CONFIG transaction and checks that the transaction holds its result byte for byte.
    /// A replica does this before it votes.
    pub fn recompute(current: &Bundle, content: &Bytes) -> Result<Self, RecomputeError> {
        Self::evaluate(current, &update_in(content)?, ExpiryCheck::Skip)?.matching(content)
    }

    /// Recomputes a CONFIG transaction like [`Self::recompute`], but stops early at an update without effect.
    pub(crate) fn recompute_effective(
        current: &Bundle,
        content: &Bytes,
    ) -> Result<Result<Self, OrderableError>, RecomputeError> {
        match Self::evaluate_effective(current, &update_in(content)?, ExpiryCheck::Skip)? {
            Ok(change) => change.matching(content).map(Ok),
            without_effect => Ok(without_effect),
        }
    }

    fn matching(self, content: &Bytes) -> Result<Self, RecomputeError> {
        if self.proposed.encode() == content[..] { Ok(self) } else { Err(RecomputeError::Mismatch) }
    }

    /// Checks what Fabric does not: that the change has an effect, that its orderers would not halt with it, and that
    /// it is on the [`allowlist`].
    pub fn check_orderable(&self) -> Result<ChannelConfig, OrderableError> {
        let next = self.check_result()?;
        self.check_allowlist()?;
        Ok(next)
    }

    /// Checks that all releases of Fabric read the change alike. This applies only before ordering, because earlier
    /// releases of this service have ordered changes that fail the check.
    pub(crate) fn check_allowlist(&self) -> Result<(), Unlisted> {
        self.listed.clone()
    }

    /// Checks that the change has an effect and that orderers can go on with it. This applies after ordering too.
    pub(crate) fn check_result(&self) -> Result<ChannelConfig, OrderableError> {
        if !self.proposed.has_effect()
            && let Some(element) = self.proposed.changed().first()
        {
            return Err(OrderableError::NoEffect(element.clone()));
        }
        let config = ChannelConfig::from_shared(Arc::clone(&self.next))?;
        match config.consensus() {
            ConsensusType::Bft { .. } => bft_rules::check(self.proposed.config())?,
            ConsensusType::EtcdRaft { metadata } => check_tick(metadata)?,
        }
        Ok(config)
    }

    /// The resulting configuration tree, with the update that it came from.
    #[must_use]
    pub fn proposed(&self) -> &ProposedConfig {
        &self.proposed
    }

    /// The next configuration, parsed and validated.
    #[must_use]
    pub fn next(&self) -> &Arc<Bundle> {
        &self.next
    }
}

/// The update in the content of a CONFIG transaction.
pub(crate) fn update_in(content: &Bytes) -> Result<Envelope, RecomputeError> {
    let update = ConfigContent::outline(content)?.last_update.ok_or(RecomputeError::NoLastUpdate)?;
    Ok(Envelope::decode(canonical::encode(&update.payload, &update.signature))?)
}

fn check_resources(next: &Bundle) -> Result<&OrdererGroup, ResourcesError> {
    let orderer = next.orderer().ok_or(ResourcesError::NoOrdererGroup)?;
    if let Some(name) = orderer.capabilities.unknown() {
        return Err(ResourcesError::OrdererCapability(name.to_owned()));
    }
    if let Some(name) = next.capabilities().unknown() {
        return Err(ResourcesError::ChannelCapability(name.to_owned()));
    }
    Ok(orderer)
}

/// Checks that the tick interval is positive. Its sign is the only thing about the options that Fabric does not check.
fn check_tick(metadata: &ConfigMetadata) -> Result<(), OrderableError> {
    let Some(options) = &metadata.options else {
        return Ok(());
    };
    go_duration::parse_positive(&options.tick_interval).map_err(OrderableError::TickInterval)?;
    Ok(())
}
