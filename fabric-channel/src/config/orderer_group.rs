//! The group `/Channel/Orderer` as all of Fabric's nodes accept it.
//!
//! Consensus type and consenter mapping are kept unvalidated, as in Fabric's bundle. See
//! fabric-channel/CONTRACT.md#valid-configurations.

use std::collections::BTreeMap;
use std::time::Duration;

use fabric_proto::common::{Capabilities, Orderers};
use fabric_proto::orderer::{
    BatchSize as BatchSizeMessage, BatchTimeout, ChannelRestrictions, ConsensusType, KafkaBrokers,
};

use crate::config::bundle_error::BundleError;
use crate::config::capabilities::{ChannelCapabilities, OrdererCapabilities};
use crate::config::go_duration;
use crate::config::group_values::{GroupValues, read_msp};
use crate::config_tree::Group;
use crate::limits::CONSENTERS_MAX;
use crate::msp::manager::MspsBuilder;

/// How envelopes are cut into blocks. All fields are positive, and `preferred_max_bytes` is at most
/// `absolute_max_bytes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchSize {
    /// Maximum number of envelopes in a block.
    pub max_message_count: u32,
    /// Size in bytes above which an envelope is refused.
    pub absolute_max_bytes: u32,
    /// Size in bytes at which a block is cut.
    pub preferred_max_bytes: u32,
}

/// One organization that runs orderers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrdererOrganization {
    /// The ID of the organization's MSP.
    pub msp_id: String,
    /// Where clients reach the organization's orderers, `host:port`.
    pub endpoints: Vec<String>,
}

/// The values of the orderer group.
#[derive(Debug, Clone)]
pub struct OrdererGroup {
    pub(crate) batch_size: BatchSize,
    pub(crate) batch_timeout: Duration,
    pub(crate) consensus_type: ConsensusType,
    pub(crate) capabilities: OrdererCapabilities,
    /// The value `Orderers`, which lists the BFT consenters, or `None` if it is absent. An overlong list is cut to
    /// `CONSENTERS_MAX + 1` entries, which saves memory and is still refused later.
    pub(crate) consenter_mapping: Option<Orderers>,
    pub(crate) organizations: BTreeMap<String, OrdererOrganization>,
}

impl OrdererGroup {
    pub(crate) fn read(
        group: &Group,
        channel: &ChannelCapabilities,
        msps: &mut MspsBuilder<'_>,
    ) -> Result<Self, BundleError> {
        let values = GroupValues::read(ORDERER, group, &ORDERER_KEYS)?;
        values.message::<ChannelRestrictions>("ChannelRestrictions")?;
        values.check::<KafkaBrokers>("KafkaBrokers")?;
        let consenters: Orderers = values.first_entries("Orderers", CONSENTERS_MAX + 1)?;
        let mut organizations = BTreeMap::new();
        for (name, organization) in &group.groups {
            let read = read_organization(name, organization, channel, msps)?;
            organizations.insert(name.clone(), read);
        }
        Ok(Self {
            batch_size: read_batch_size(&values)?,
            batch_timeout: read_batch_timeout(&values)?,
            consensus_type: values.message("ConsensusType")?,
            capabilities: OrdererCapabilities::new(
                values.message::<Capabilities>("Capabilities")?,
                group.policies.keys(),
            ),
            consenter_mapping: values.has("Orderers").then_some(consenters),
            organizations,
        })
    }

    /// Organizations that run orderers, by group name.
    #[must_use]
    pub fn organizations(&self) -> &BTreeMap<String, OrdererOrganization> {
        &self.organizations
    }

    /// The limits by which blocks are cut.
    #[must_use]
    pub fn batch_size(&self) -> BatchSize {
        self.batch_size
    }

    /// How long an envelope may wait for its block to fill.
    #[must_use]
    pub fn batch_timeout(&self) -> Duration {
        self.batch_timeout
    }

    /// The consensus type with its metadata, which is not parsed.
    #[must_use]
    pub fn consensus_type(&self) -> &ConsensusType {
        &self.consensus_type
    }
}

fn read_organization(
    name: &str,
    group: &Group,
    channel: &ChannelCapabilities,
    msps: &mut MspsBuilder<'_>,
) -> Result<OrdererOrganization, BundleError> {
    let path = format!("{ORDERER}/{name}");
    let values = GroupValues::read(path.clone(), group, &["MSP", "Endpoints"])?.without_groups()?;
    if values.has("Endpoints") && !channel.has_org_endpoints() {
        return Err(BundleError::EndpointsWithoutCapability { path });
    }
    let endpoints = values.addresses("Endpoints")?;
    let msp_id = read_msp(&values, msps)?;
    if endpoints.is_empty() && channel.has_bft() {
        return Err(BundleError::NoEndpoints { path });
    }
    Ok(OrdererOrganization { msp_id, endpoints })
}

fn read_batch_size(values: &GroupValues<'_>) -> Result<BatchSize, BundleError> {
    let message: BatchSizeMessage = values.message("BatchSize")?;
    for (value, name) in [
        (message.max_message_count, "max_message_count"),
        (message.absolute_max_bytes, "absolute_max_bytes"),
        (message.preferred_max_bytes, "preferred_max_bytes"),
    ] {
        if value == 0 {
            return Err(BundleError::BatchSizeZero(name));
        }
    }
    if message.preferred_max_bytes > message.absolute_max_bytes {
        return Err(BundleError::BatchSizeOrder {
            preferred: message.preferred_max_bytes,
            absolute: message.absolute_max_bytes,
        });
    }
    Ok(BatchSize {
        max_message_count: message.max_message_count,
        absolute_max_bytes: message.absolute_max_bytes,
        preferred_max_bytes: message.preferred_max_bytes,
    })
}

fn read_batch_timeout(values: &GroupValues<'_>) -> Result<Duration, BundleError> {
    let message: BatchTimeout = values.message("BatchTimeout")?;
    go_duration::parse_positive(&message.timeout).map_err(BundleError::BatchTimeout)
}

const ORDERER: &str = "/Channel/Orderer";
const ORDERER_KEYS: [&str; 7] =
    ["ConsensusType", "BatchSize", "BatchTimeout", "KafkaBrokers", "ChannelRestrictions", "Capabilities", "Orderers"];
