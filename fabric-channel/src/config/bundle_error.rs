//! The reasons for which a configuration is invalid.

use fabric_proto::ChannelIdError;
use thiserror::Error;

use crate::config::go_duration::DurationError;
use crate::limits::GROUP_DEPTH_MAX;
use crate::msp::manager::MspsError;
use crate::policy::tree::PolicyTreeError;

/// Why a configuration is not valid. Every text names the element and what is wrong with it.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BundleError {
    /// The channel name is illegal.
    #[error("channel name: {0}")]
    ChannelId(#[from] ChannelIdError),
    /// The configuration has no channel group.
    #[error("the configuration has no channel group")]
    NoChannelGroup,
    /// A group, value or policy with a name outside of `[a-zA-Z0-9.-]`, or longer than 249 characters.
    #[error("{path}: the name {key:?} is not allowed in a configuration")]
    IllegalName {
        /// Path of the group that holds the element.
        path: String,
        key: String,
    },
    /// Groups are nested deeper than the limit.
    #[error("{path} lies deeper than {GROUP_DEPTH_MAX} groups")]
    TooDeep {
        /// Path of the group.
        path: String,
    },
    /// Channel or application capabilities without orderer capabilities.
    #[error("/Channel/Orderer needs a Capabilities value before {0} may have one")]
    CapabilitiesWithoutOrderer(&'static str),
    /// A value whose key is not allowed in its group.
    #[error("{path}: unexpected value {key:?}")]
    UnexpectedKey {
        /// Path of the group.
        path: String,
        key: String,
    },
    /// A value that does not parse.
    #[error("{path}: value {key:?} does not parse: {why}")]
    MalformedValue {
        /// Path of the group.
        path: String,
        key: String,
        /// The decoder's error.
        why: String,
    },
    /// A group below the root other than Application, Orderer and Consortiums.
    #[error("/Channel: group {0:?} is not allowed")]
    DisallowedGroup(String),
    /// Groups below an organization.
    #[error("{path}: an organization must not contain groups")]
    SubGroups {
        /// Path of the organization.
        path: String,
    },
    /// A hash function other than SHA256 and SHA3_256.
    #[error("/Channel/HashingAlgorithm: {0:?} is not known")]
    HashingAlgorithm(String),
    /// `BlockDataHashingStructure` names another width than `u32::MAX`, which stands for one flat hash over a block's
    /// data.
    #[error("/Channel/BlockDataHashingStructure: width {0} is not supported, only 4294967295 is")]
    BlockDataHashingWidth(u32),
    /// `OrdererAddresses` is empty, which needs channel capability V1_4_2 or later.
    #[error("/Channel/OrdererAddresses: at least one address is needed without capability V1_4_2 or later")]
    NoOrdererAddresses,
    /// `OrdererAddresses` is not empty, although under capability V3_0 only organizations may name endpoints.
    #[error(
        "/Channel/OrdererAddresses: not allowed with capability V3_0, use the Endpoints of each orderer organization"
    )]
    GlobalOrdererAddresses,
    /// An organization has endpoints without channel capability V1_4_2 or later.
    #[error("{path}: Endpoints need channel capability V1_4_2 or later")]
    EndpointsWithoutCapability {
        /// Path of the organization.
        path: String,
    },
    /// An orderer organization has no endpoints, which V3_0 requires.
    #[error("{path}: Endpoints are missing, which channel capability V3_0 demands")]
    NoEndpoints {
        /// Path of the organization.
        path: String,
    },
    /// There are access control lists without application capability V1_2 or later.
    #[error("/Channel/Application/ACLs: need application capability V1_2 or later")]
    AclsWithoutCapability,
    /// A batch size of zero.
    #[error("/Channel/Orderer/BatchSize: {0} must not be 0")]
    BatchSizeZero(&'static str),
    /// The preferred batch size is above the absolute one.
    #[error(
        "/Channel/Orderer/BatchSize: preferred_max_bytes {preferred} is greater than absolute_max_bytes {absolute}"
    )]
    BatchSizeOrder {
        /// The preferred size in bytes.
        preferred: u32,
        /// The absolute limit in bytes.
        absolute: u32,
    },
    /// The batch timeout is not a positive duration.
    #[error("/Channel/Orderer/BatchTimeout: {0}")]
    BatchTimeout(DurationError),
    /// The MSP of an organization cannot be set up.
    #[error("{path}: {why}")]
    Msp {
        /// Path of the organization.
        path: String,
        why: MspsError,
    },
    /// The policies do not compile.
    #[error(transparent)]
    Policies(#[from] PolicyTreeError),
}
