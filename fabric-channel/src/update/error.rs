//! The reasons for which an update is refused, with texts that say what to do.

use std::fmt;

use thiserror::Error;

use super::element::{ElementKey, ElementKind};
use super::unauthorised::Unauthorised;
use crate::config_tree::TreeError;
use crate::limits::UPDATE_SIGNATURES_MAX;

/// Why an update is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum UpdateError {
    /// The envelope is not of type CONFIG_UPDATE.
    #[error("the envelope is of header type {header_type}, not CONFIG_UPDATE (2)")]
    NotAnUpdate {
        /// The type in the header.
        header_type: i32,
    },
    /// The data of the envelope is not a `ConfigUpdateEnvelope`.
    #[error("the data of the envelope does not parse as a signed configuration update")]
    MalformedData,
    /// The `ConfigUpdate` does not parse.
    #[error("the configuration update: {0}")]
    Malformed(#[from] TreeError),
    /// The update names another channel.
    #[error("the update is for channel {named:?}, not for {channel:?}")]
    WrongChannel {
        named: String,
        /// The channel that the update was sent to.
        channel: String,
    },
    /// A name that no element may have.
    #[error("the {set} has a {kind} with the name {name:?} in {group}: names are made of a-z, A-Z, 0-9, '.' and '-'")]
    IllegalName {
        /// Whether the element is in the read set or the write set.
        set: UpdateSet,
        kind: ElementKind,
        /// Path of the group that holds the element.
        group: String,
        name: String,
    },
    /// The read set has an element that does not exist.
    #[error("the update was made from a configuration with {element}, which this channel does not have")]
    ReadUnknown { element: ElementKey },
    /// The read set has an element at another version than the present one.
    #[error(
        "the update was made when {element} had version {version}, it has version {current} now: make it anew from \
         the latest configuration"
    )]
    ReadVersion {
        element: ElementKey,
        /// The version in the read set.
        version: u64,
        /// The version in the configuration.
        current: u64,
    },
    /// The update has more than [`UPDATE_SIGNATURES_MAX`] signatures.
    #[error("the update has {0} signatures, more than {UPDATE_SIGNATURES_MAX}")]
    TooManySignatures(usize),
    /// The header of a signature does not parse.
    #[error("the header of signature {index} does not parse")]
    MalformedSignatureHeader {
        /// Position among the signatures, from zero.
        index: usize,
    },
    /// No version in the write set differs from the read set.
    #[error("the update changes nothing: no version in its write set differs from the read set")]
    EmptyDelta,
    /// A changed element without mod_policy.
    #[error("{element}: the update leaves its mod_policy empty")]
    ModPolicyEmpty { element: ElementKey },
    /// A changed element whose mod_policy cannot be a policy path.
    #[error("{element}: its new mod_policy {mod_policy:?} is no path of a policy, because of the part {part:?}")]
    ModPolicyIllegal {
        element: ElementKey,
        /// The new `mod_policy`.
        mod_policy: String,
        /// The first part that is not a legal name.
        part: String,
    },
    /// A new element that does not begin at version zero.
    #[error("{element} does not exist yet and must begin with version 0, not {version}")]
    NewElementVersion {
        element: ElementKey,
        /// The version in the write set.
        version: u64,
    },
    /// A changed element that does not go one version up.
    #[error(
        "{element} has version {current}; a change must give it version {}, not {version}",
        .current.wrapping_add(1)
    )]
    WrongVersion {
        element: ElementKey,
        /// The version in the write set.
        version: u64,
        /// The version in the configuration.
        current: u64,
    },
    /// The element's present mod_policy names no policy, so the element cannot be changed.
    #[error(
        "{element} cannot be changed: its mod_policy {mod_policy:?} names no policy of this channel; change the group \
         that lists it instead"
    )]
    ModPolicyMissing {
        element: ElementKey,
        /// The present `mod_policy`.
        mod_policy: String,
    },
    /// The signatures do not satisfy the `mod_policy` of every changed element.
    #[error(transparent)]
    NotAuthorised(Box<Unauthorised>),
}

/// One of the two sets of an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpdateSet {
    /// The read set: the versions that the update was computed from, which must still hold.
    Read,
    /// The write set: the elements after the update.
    Write,
}

impl UpdateError {
    /// The step at which Fabric's orderer reports this failure; clients and scripts match these words.
    #[must_use]
    pub fn step(&self) -> &'static str {
        match self {
            Self::NotAnUpdate { .. } | Self::MalformedData => "error converting envelope to config update",
            Self::IllegalName { set: UpdateSet::Read, .. } => "error authorizing update: error mapping ReadSet",
            Self::IllegalName { set: UpdateSet::Write, .. } => "error authorizing update: error mapping WriteSet",
            Self::ReadUnknown { .. } | Self::ReadVersion { .. } => "error authorizing update: error validating ReadSet",
            Self::Malformed(_)
            | Self::WrongChannel { .. }
            | Self::TooManySignatures(_)
            | Self::MalformedSignatureHeader { .. } => "error authorizing update",
            Self::EmptyDelta
            | Self::ModPolicyEmpty { .. }
            | Self::ModPolicyIllegal { .. }
            | Self::NewElementVersion { .. }
            | Self::WrongVersion { .. }
            | Self::ModPolicyMissing { .. }
            | Self::NotAuthorised(_) => "error authorizing update: error validating DeltaSet",
        }
    }
}

impl fmt::Display for UpdateSet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Read => "read set",
            Self::Write => "write set",
        })
    }
}
