//! Fabric's configuration bundle: a parsed channel configuration that all of Fabric's nodes accept.
//!
//! The rules here are those by which Fabric builds its configuration bundle, no more and no fewer: a configuration that
//! peers accept has to be accepted, and one that they refuse must never be ordered. What an *orderer* needs beyond that
//! (known capabilities, a consenter set, options that parse) is in `channel_config.rs`, and which configuration may
//! follow which in `update/config_change.rs`. See fabric-channel/CONTRACT.md#valid-configurations and
//! fabric-channel/CONTRACT.md#channel-msps.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use fabric_proto::ChannelId;
use fabric_proto::common::{
    BlockDataHashingStructure, Capabilities, Config, Consortium, HashingAlgorithm, Orderers, Policy,
};
use fabric_proto::protos::{Acls, AnchorPeers};

use crate::config::bundle_error::BundleError;
use crate::config::capabilities::{ApplicationCapabilities, ChannelCapabilities};
use crate::config::group_values::GroupValues;
use crate::config::group_values::read_msp;
use crate::config::names::is_legal_name;
use crate::config::orderer_group::OrdererGroup;
use crate::config_tree::{ConfigTree, Group};
use crate::limits::GROUP_DEPTH_MAX;
use crate::msp::manager::{Msps, MspsBuilder};
use crate::msp::setup::Origin;
use crate::policy::tree::PolicyTree;

/// A valid channel configuration.
#[derive(Debug, Clone)]
pub struct Bundle {
    channel_id: ChannelId,
    tree: Arc<ConfigTree>,
    /// The configuration as a prost-generated `Config` message. It is built on demand, and nodes never need it.
    config: OnceLock<Config>,
    capabilities: ChannelCapabilities,
    orderer_addresses: Vec<String>,
    consortium: Option<String>,
    orderer: Option<Arc<OrdererGroup>>,
    application: Option<ApplicationGroup>,
    consortiums: Option<Consortiums>,
    msps: Msps,
    policies: PolicyTree,
    pub(crate) origin: Origin,
}

/// The consortiums of a legacy system channel: for each consortium's name, the MSP ID of each organization by its group
/// name.
pub(crate) type Consortiums = BTreeMap<String, BTreeMap<String, String>>;

/// The application part of a channel.
#[derive(Debug, Clone)]
pub struct ApplicationGroup {
    /// The application capabilities, which only peers act on.
    pub capabilities: ApplicationCapabilities,
    /// MSP ID of each organization by group name.
    pub organizations: BTreeMap<String, String>,
}

impl Bundle {
    /// Parses and validates a configuration without unknown fields.
    ///
    /// # Errors
    /// [`BundleError`], the first rule that is broken.
    pub fn new(channel_id: &str, config: &Config) -> Result<Self, BundleError> {
        Self::from_tree(channel_id, ConfigTree::from(config))
    }

    /// Parses and validates a configuration, keeping its unknown fields for later updates.
    ///
    /// # Errors
    /// [`BundleError`], the first rule that is broken.
    pub fn from_tree(channel_id: &str, tree: ConfigTree) -> Result<Self, BundleError> {
        Self::build(channel_id, Arc::new(tree), None, Origin::New)
    }

    /// Parses and validates a configuration that is already in a chain. Fabric may have accepted certificates that this
    /// service cannot use. They are ignored, and certify nobody: see [`crate::Msp::unreadable`].
    ///
    /// # Errors
    /// [`BundleError`], the first other rule that is broken.
    pub fn from_stored(channel_id: &str, tree: ConfigTree) -> Result<Self, BundleError> {
        Self::build(channel_id, Arc::new(tree), None, Origin::Stored)
    }

    /// Parses and validates a later configuration of this channel. It shares the unchanged MSPs with this one.
    pub(crate) fn followed_by(&self, tree: Arc<ConfigTree>) -> Result<Self, BundleError> {
        Self::build(self.channel_id.as_str(), tree, Some(&self.msps), Origin::New)
    }

    fn build(
        channel_id: &str,
        tree: Arc<ConfigTree>,
        earlier: Option<&Msps>,
        origin: Origin,
    ) -> Result<Self, BundleError> {
        let root = tree.root.as_ref().ok_or(BundleError::NoChannelGroup)?;
        let channel_id = ChannelId::new(channel_id)?;
        check_capability_order(root)?;
        check_names(CHANNEL, root, 0)?;

        let values = GroupValues::read(CHANNEL, root, &CHANNEL_KEYS)?;
        let capabilities = ChannelCapabilities::new(values.message::<Capabilities>("Capabilities")?);
        check_hashing(&values)?;
        let orderer_addresses = read_orderer_addresses(&values, &capabilities)?;
        let consortium: Consortium = values.message("Consortium")?;
        values.check::<Orderers>("Orderers")?;

        let mut msps = MspsBuilder::new(capabilities.msp_version(), earlier, origin);
        let mut orderer = None;
        let mut application = None;
        let mut consortiums = None;
        for (name, group) in &root.groups {
            match name.as_str() {
                "Application" => application = Some(read_application(group, &mut msps)?),
                "Orderer" => orderer = Some(Arc::new(OrdererGroup::read(group, &capabilities, &mut msps)?)),
                "Consortiums" => consortiums = Some(read_consortiums(group, &mut msps)?),
                _ => return Err(BundleError::DisallowedGroup(name.clone())),
            }
        }
        let msps = msps.finish();
        let policies = PolicyTree::of_root(root, &msps)?;
        Ok(Self {
            channel_id,
            tree,
            config: OnceLock::new(),
            capabilities,
            orderer_addresses,
            consortium: Some(consortium.name).filter(|name| !name.is_empty()),
            orderer,
            application,
            consortiums,
            policies,
            msps,
            origin,
        })
    }

    /// The name of the channel that this configuration belongs to.
    #[must_use]
    pub fn channel_id(&self) -> &ChannelId {
        &self.channel_id
    }

    /// How many configuration updates led here; 0 in the genesis block.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.tree.sequence
    }

    /// The configuration tree with its unknown protobuf fields, which updates must preserve.
    #[must_use]
    pub fn tree(&self) -> &ConfigTree {
        &self.tree
    }

    /// The configuration as a generated message, without unknown fields.
    #[must_use]
    pub fn config(&self) -> &Config {
        self.config.get_or_init(|| Config::from(&*self.tree))
    }

    /// Capabilities of the channel group.
    #[must_use]
    pub fn capabilities(&self) -> &ChannelCapabilities {
        &self.capabilities
    }

    /// Channel-wide orderer addresses, `host:port`. Empty under capability V3_0, which forbids them.
    #[must_use]
    pub fn orderer_addresses(&self) -> &[String] {
        &self.orderer_addresses
    }

    /// The consortium that a channel made from a system channel belongs to.
    #[must_use]
    pub fn consortium(&self) -> Option<&str> {
        self.consortium.as_deref()
    }

    /// The orderer group; every channel that is ordered has one.
    #[must_use]
    pub fn orderer(&self) -> Option<&OrdererGroup> {
        self.orderer.as_deref()
    }

    pub(crate) fn shared_orderer(&self) -> Option<Arc<OrdererGroup>> {
        self.orderer.clone()
    }

    /// The group `/Channel/Application`, if there is one.
    #[must_use]
    pub fn application(&self) -> Option<&ApplicationGroup> {
        self.application.as_ref()
    }

    pub(crate) fn consortiums(&self) -> Option<&Consortiums> {
        self.consortiums.as_ref()
    }

    /// The MSPs of all organizations.
    #[must_use]
    pub fn msps(&self) -> &Msps {
        &self.msps
    }

    /// The compiled policies of all groups.
    #[must_use]
    pub fn policies(&self) -> &PolicyTree {
        &self.policies
    }
}

fn read_application(group: &Group, msps: &mut MspsBuilder<'_>) -> Result<ApplicationGroup, BundleError> {
    let path = format!("{CHANNEL}/Application");
    let values = GroupValues::read(&path, group, &["ACLs", "Capabilities"])?;
    let capabilities = ApplicationCapabilities::new(values.message("Capabilities")?);
    values.check::<Acls>("ACLs")?;
    if values.has("ACLs") && !capabilities.has_acls() {
        return Err(BundleError::AclsWithoutCapability);
    }
    let mut organizations = BTreeMap::new();
    for (name, organization) in &group.groups {
        let path = format!("{path}/{name}");
        let values = GroupValues::read(path, organization, &["MSP", "AnchorPeers"])?.without_groups()?;
        values.check::<AnchorPeers>("AnchorPeers")?;
        organizations.insert(name.clone(), read_msp(&values, msps)?);
    }
    Ok(ApplicationGroup { capabilities, organizations })
}

/// Validates the group Consortiums and adds the MSPs of its organizations.
fn read_consortiums(group: &Group, msps: &mut MspsBuilder<'_>) -> Result<Consortiums, BundleError> {
    let mut consortiums = Consortiums::new();
    for (name, consortium) in &group.groups {
        let path = format!("{CHANNEL}/Consortiums/{name}");
        let values = GroupValues::read(&path, consortium, &["ChannelCreationPolicy"])?;
        values.message::<Policy>("ChannelCreationPolicy")?;
        let organizations = consortiums.entry(name.clone()).or_default();
        for (name, organization) in &consortium.groups {
            let path = format!("{path}/{name}");
            let values = GroupValues::read(path, organization, &["MSP"])?.without_groups()?;
            organizations.insert(name.clone(), read_msp(&values, msps)?);
        }
    }
    Ok(consortiums)
}

fn check_hashing(values: &GroupValues<'_>) -> Result<(), BundleError> {
    let algorithm: HashingAlgorithm = values.message("HashingAlgorithm")?;
    if !matches!(algorithm.name.as_str(), "SHA256" | "SHA3_256") {
        return Err(BundleError::HashingAlgorithm(algorithm.name));
    }
    let structure: BlockDataHashingStructure = values.message("BlockDataHashingStructure")?;
    if structure.width != u32::MAX {
        return Err(BundleError::BlockDataHashingWidth(structure.width));
    }
    Ok(())
}

fn read_orderer_addresses(
    values: &GroupValues<'_>,
    capabilities: &ChannelCapabilities,
) -> Result<Vec<String>, BundleError> {
    let addresses = values.addresses("OrdererAddresses")?;
    if addresses.is_empty() && !capabilities.has_org_endpoints() {
        return Err(BundleError::NoOrdererAddresses);
    }
    if !addresses.is_empty() && capabilities.has_bft() {
        return Err(BundleError::GlobalOrdererAddresses);
    }
    Ok(addresses)
}

/// Checks that the channel and application groups have capabilities only if the orderer group has some. Fabric demands
/// this so that orderers can refuse what they do not support.
fn check_capability_order(root: &Group) -> Result<(), BundleError> {
    let has_capabilities = |group: &Group| group.values.contains_key("Capabilities");
    let Some(orderer) = root.groups.get("Orderer") else {
        return Ok(());
    };
    if has_capabilities(orderer) {
        return Ok(());
    }
    if has_capabilities(root) {
        return Err(BundleError::CapabilitiesWithoutOrderer("/Channel"));
    }
    if root.groups.get("Application").is_some_and(has_capabilities) {
        return Err(BundleError::CapabilitiesWithoutOrderer("/Channel/Application"));
    }
    Ok(())
}

/// Checks the names of all groups, values and policies in the tree.
fn check_names(path: &str, group: &Group, depth: usize) -> Result<(), BundleError> {
    if depth > GROUP_DEPTH_MAX {
        return Err(BundleError::TooDeep { path: path.to_owned() });
    }
    let names = group.groups.keys().chain(group.values.keys()).chain(group.policies.keys());
    for key in names {
        if !is_legal_name(key) {
            return Err(BundleError::IllegalName { path: path.to_owned(), key: key.clone() });
        }
    }
    for (name, child) in &group.groups {
        check_names(&format!("{path}/{name}"), child, depth + 1)?;
    }
    Ok(())
}

const CHANNEL: &str = "/Channel";
const CHANNEL_KEYS: [&str; 6] =
    ["HashingAlgorithm", "BlockDataHashingStructure", "OrdererAddresses", "Orderers", "Consortium", "Capabilities"];
