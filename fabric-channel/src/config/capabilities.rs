//! Capabilities: names that say which behaviour a channel's members have agreed on.
//!
//! An unknown name means that members may rely on rules that this service does not implement, so an orderer refuses the
//! channel (fabric-channel/CONTRACT.md#valid-configurations). The validity of a *bundle* does not depend on it, because
//! Fabric separates the two.
//!
//! Peers ignore the capabilities of the orderer group, and every Fabric tool preserves them. So this service keeps its
//! *group marks* there: names that, together with the consenters, say which ordering group has the channel. Fabric's
//! orderers refuse unknown capabilities, so a mark also has a *portable* form: the name of a policy in the orderer
//! group.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use fabric_proto::common::Capabilities as CapabilitiesMessage;

use crate::config::named_settings::{NamedSettings, SettingsMarkError};
use crate::msp::version::MspVersion;

pub(crate) const MARK_PREFIX: &str = "MOD_SMART_";
pub(crate) const PORTABLE_PREFIX: &str = "MOD-SMART-";
pub(crate) const INCARNATION_PREFIX: &str = "MOD_SMART_INCARNATION_";

/// Capabilities of the channel group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChannelCapabilities(BTreeSet<String>);

/// Capabilities of the orderer group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OrdererCapabilities {
    names: BTreeSet<String>,
    /// The group marks that are written as policy names (`MOD-SMART-…`), converted to their spelling as capabilities
    /// (`MOD_SMART_…`).
    portable: BTreeSet<String>,
}

/// Capabilities of the application group. The orderer need not understand them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ApplicationCapabilities(BTreeSet<String>);

impl ChannelCapabilities {
    pub(crate) fn new(message: CapabilitiesMessage) -> Self {
        Self(message.capabilities.into_keys().collect())
    }

    /// The capability names in sorted order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// The first capability that this service does not support.
    #[must_use]
    pub fn unknown(&self) -> Option<&str> {
        first_unknown(&self.0, &["V1_1", "V1_3", "V1_4_2", "V1_4_3", "V2_0", "V3_0"])
    }

    /// The MSP behaviour that these capabilities select.
    #[must_use]
    pub fn msp_version(&self) -> MspVersion {
        if self.0.contains("V3_0") {
            MspVersion::V3_0
        } else if has_any(&self.0, &["V1_4_3", "V2_0"]) {
            MspVersion::V1_4_3
        } else if has_any(&self.0, &["V1_3", "V1_4_2"]) {
            MspVersion::V1_3
        } else if self.0.contains("V1_1") {
            MspVersion::V1_1
        } else {
            MspVersion::V1_0
        }
    }

    /// Whether the channel has capability V3_0, which allows type BFT, signatures by consenter id and Ed25519, and
    /// demands endpoints for each orderer organization.
    #[must_use]
    pub fn has_bft(&self) -> bool {
        self.0.contains("V3_0")
    }

    /// Whether orderer organizations may name their own endpoints, as they may from capability V1_4_2 on.
    #[must_use]
    pub fn has_org_endpoints(&self) -> bool {
        has_any(&self.0, &["V1_4_2", "V1_4_3", "V2_0", "V3_0"])
    }

    /// Whether the consensus type may change, step by step and in maintenance mode, as it may from capability V1_4_2
    /// on.
    #[must_use]
    pub fn has_type_migration(&self) -> bool {
        has_any(&self.0, &["V1_4_2", "V1_4_3", "V2_0", "V3_0"])
    }
}

impl OrdererCapabilities {
    /// Reads the orderer capabilities, and the group marks that are written as names of `policies`. Earlier releases
    /// accept any policy name, and all nodes must agree on which configurations are valid. So a policy is ignored, and
    /// not refused, if it is a malformed mark, or if a capability or an earlier policy is already a mark of its kind.
    pub(crate) fn new<'a>(message: CapabilitiesMessage, policies: impl Iterator<Item = &'a String>) -> Self {
        let mut all = Self { names: message.capabilities.into_keys().collect(), portable: BTreeSet::new() };
        let lacks = |kind: &&str| !all.names().any(|name| name.starts_with(kind));
        let mut lacking: Vec<_> = [INCARNATION_PREFIX, NamedSettings::PREFIX].into_iter().filter(lacks).collect();
        for mark in policies.filter(|name| name.starts_with(PORTABLE_PREFIX)).map(|name| name.replace('-', "_")) {
            let number = mark.strip_prefix(INCARNATION_PREFIX).and_then(|number| number.parse().ok());
            let is_valid =
                number.is_some_and(|it| Self::incarnation_mark(it) == mark) || NamedSettings::from_mark(&mark).is_ok();
            if let Some(kind) = lacking.iter().position(|kind| is_valid && mark.starts_with(kind)) {
                lacking.remove(kind);
                all.portable.insert(mark);
            }
        }
        all
    }

    /// The capability names in sorted order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }

    /// Whether any group mark (a name that selects the channel's ordering group) is written as a policy, the form that
    /// Fabric's orderers accept.
    #[must_use]
    pub fn has_portable_marks(&self) -> bool {
        !self.portable.is_empty()
    }

    /// Whether any group mark (a name that selects the channel's ordering group) is written as a capability, which
    /// makes Fabric's orderers refuse the channel.
    #[must_use]
    pub fn is_refused_by_fabric_orderers(&self) -> bool {
        self.names().any(|name| name.starts_with(MARK_PREFIX))
    }

    /// The first capability that this service does not support. Names that begin with `MOD_SMART_SETTINGS_` pass here,
    /// because [`Self::settings`] validates them.
    #[must_use]
    pub fn unknown(&self) -> Option<&str> {
        let incarnation = self.incarnation().map(Self::incarnation_mark);
        let known: Vec<_> = ["V1_1", "V1_4_2", "V2_0"].into_iter().chain(incarnation.as_deref()).collect();
        self.names().find(|name| !known.contains(name) && !name.starts_with(NamedSettings::PREFIX))
    }

    /// The consensus settings that a `MOD_SMART_SETTINGS_…` mark fixes for all nodes of the channel, if there is such a
    /// mark.
    ///
    /// # Errors
    ///
    /// The mark of the settings is malformed, or there are several.
    pub fn settings(&self) -> Result<Option<NamedSettings>, SettingsMarkError> {
        let mut marks = self.group_marks().filter(|name| name.starts_with(NamedSettings::PREFIX));
        match (marks.next(), marks.next()) {
            (first, None) => first.map(NamedSettings::from_mark).transpose(),
            (_, Some(_)) => Err(SettingsMarkError::Several),
        }
    }

    /// The group marks, sorted: the names `MOD_SMART_…` that, together with the consenters, select the channel's
    /// ordering group. A configuration with other marks moves the channel to another group.
    pub fn group_marks(&self) -> impl Iterator<Item = &str> {
        self.names.union(&self.portable).map(String::as_str).filter(|name| name.starts_with(MARK_PREFIX))
    }

    /// The number in the mark `MOD_SMART_INCARNATION_<n>`, which is raised to give the channel a new ordering group.
    /// [`Self::unknown`] reports a second such mark, or another spelling of the number.
    #[must_use]
    pub fn incarnation(&self) -> Option<NonZeroU32> {
        self.group_marks().find_map(|name| name.strip_prefix(INCARNATION_PREFIX)?.parse().ok())
    }

    /// The capability name for this incarnation: `MOD_SMART_INCARNATION_<n>`.
    #[must_use]
    pub fn incarnation_mark(incarnation: NonZeroU32) -> String {
        format!("{INCARNATION_PREFIX}{incarnation}")
    }

    /// Whether envelopes with an expired creator certificate are refused, as they are from orderer capability V1_1 on.
    pub(crate) fn has_expiry_check(&self) -> bool {
        has_any(&self.names, &["V1_1", "V1_4_2", "V2_0"])
    }

    /// Whether the channel may be put into maintenance mode, as it may from orderer capability V1_4_2 on.
    #[must_use]
    pub fn has_maintenance(&self) -> bool {
        has_any(&self.names, &["V1_4_2", "V2_0"])
    }
}

impl ApplicationCapabilities {
    pub(crate) fn new(message: CapabilitiesMessage) -> Self {
        Self(message.capabilities.into_keys().collect())
    }

    /// The capability names in sorted order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Whether the application group may have access control lists, as it may from application capability V1_2 on.
    #[must_use]
    pub fn has_acls(&self) -> bool {
        has_any(&self.0, &["V1_2", "V1_3", "V1_4_2", "V2_0", "V2_5"])
    }
}

fn has_any(names: &BTreeSet<String>, wanted: &[&str]) -> bool {
    wanted.iter().any(|name| names.contains(*name))
}

fn first_unknown<'a>(names: &'a BTreeSet<String>, known: &[&str]) -> Option<&'a str> {
    names.iter().map(String::as_str).find(|name| !known.contains(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_policy_makes_a_configuration_invalid_or_overrules_a_capability() {
        let policies =
            ["INCARNATION-01", "INCARNATION-2", "INCARNATION-3", "SETTINGS-x", "x"].map(|it| format!("MOD-SMART-{it}"));
        for (capability, mark) in
            [("V2_0", "MOD_SMART_INCARNATION_2"), ("MOD_SMART_INCARNATION_7", "MOD_SMART_INCARNATION_7")]
        {
            let message = CapabilitiesMessage { capabilities: [(capability.to_owned(), Default::default())].into() };
            let read = OrdererCapabilities::new(message, policies.iter());
            assert_eq!((read.unknown(), read.settings(), read.group_marks().collect()), (None, Ok(None), vec![mark]));
            assert_eq!(
                (read.is_refused_by_fabric_orderers(), read.has_portable_marks()),
                (capability == mark, capability != mark)
            );
        }
    }
}
