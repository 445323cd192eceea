//! A dry run of an update, as if it had all required signatures.
//!
//! The update algorithm checks authorisation first, so an unsigned update fails before its result is validated. Here
//! the same algorithm runs on a copy of the present configuration in which an always satisfied policy governs every
//! element. That policy is then removed from the result.

use std::collections::BTreeMap;

use fabric_proto::Envelope;
use fabric_proto::common::{SignaturePolicyEnvelope, policy};
use prost::Message as _;
use thiserror::Error;

use crate::config::bundle::Bundle;
use crate::config::channel_config::ChannelConfig;
use crate::config_tree::{ConfigTree, Group, PolicyBody, PolicyEntry};
use crate::policy::builder::n_out_of;
use crate::policy::tree::PolicyTree;
use crate::update::config_change::{ChangeError, ConfigChange, OrderableError};
use crate::update::raft_rules::ExpiryCheck;
use crate::update::{self, ElementKey};

/// The result of an update, without regard to its signatures.
#[derive(Debug, Clone)]
pub struct Outcome {
    tree: ConfigTree,
    changed: Vec<ElementKey>,
    validity: Result<ChannelConfig, OutcomeFlaw>,
}

/// Why a configuration must not be ordered, whatever signatures the update has.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OutcomeFlaw {
    /// Fabric's orderers refuse the update too.
    #[error(transparent)]
    Change(#[from] ChangeError),
    /// Fabric would accept the update, but this service refuses it, for example because orderers would halt.
    #[error(transparent)]
    Orderable(#[from] OrderableError),
}

impl Outcome {
    /// Evaluates an update as if it had all required signatures.
    ///
    /// # Errors
    /// [`ChangeError`] if it cannot be applied to the present configuration at all.
    pub fn of(current: &Bundle, envelope: &Envelope, expiry: ExpiryCheck) -> Result<Self, ChangeError> {
        let open = UnprotectedConfig::new(current)?;
        let proposed = update::propose(&open.bundle, envelope)?;
        let tree = open.restore(proposed.config(), current);
        let validity = open.validate(current, &tree, envelope, expiry);
        Ok(Self { tree, changed: proposed.changed().to_vec(), validity })
    }

    /// The configuration that the update leads to.
    #[must_use]
    pub fn tree(&self) -> &ConfigTree {
        &self.tree
    }

    /// The elements that the update writes, by path.
    #[must_use]
    pub fn changed(&self) -> &[ElementKey] {
        &self.changed
    }

    /// The parsed configuration, if it can follow the present one.
    pub fn config(&self) -> Result<&ChannelConfig, &OutcomeFlaw> {
        self.validity.as_ref()
    }
}

/// A copy of the present configuration that can be changed without signatures.
struct UnprotectedConfig {
    bundle: Bundle,
    /// The name of a policy that is always satisfied, which was added to the root group.
    policy: String,
    /// The absolute path of that always satisfied policy, which replaces the elements' own `mod_policy`.
    mod_policy: String,
}

impl UnprotectedConfig {
    fn new(current: &Bundle) -> Result<Self, ChangeError> {
        let mut tree = current.tree().clone();
        let mut policy = POLICY.to_owned();
        if let Some(root) = &mut tree.root {
            while root.policies.contains_key(&policy) {
                policy.push('-');
            }
            let mod_policy = format!("{ROOT_PATH}/{policy}");
            unprotect_group(root, ROOT_PATH, current.policies(), &mod_policy);
            root.policies.insert(policy.clone(), always_satisfied());
        }
        let bundle = Bundle::from_stored(current.channel_id().as_str(), tree)?;
        let mod_policy = format!("{ROOT_PATH}/{policy}");
        Ok(Self { bundle, policy, mod_policy })
    }

    fn restore(&self, result: &ConfigTree, current: &Bundle) -> ConfigTree {
        let mut tree = result.clone();
        if let Some(root) = &mut tree.root {
            root.policies.remove(&self.policy);
            self.restore_group(root, current.tree().root.as_ref());
        }
        tree
    }

    /// Gives the elements that the update does not write their original `mod_policy` back, in place of the always
    /// satisfied one.
    fn restore_group(&self, group: &mut Group, present: Option<&Group>) {
        let Some(present) = present else {
            return;
        };
        let restore = |mod_policy: &mut String, present: &str| {
            if *mod_policy == self.mod_policy {
                present.clone_into(mod_policy);
            }
        };
        restore(&mut group.mod_policy, &present.mod_policy);
        for (element, present) in pairs(&mut group.values, &present.values) {
            restore(&mut element.mod_policy, &present.mod_policy);
        }
        for (element, present) in pairs(&mut group.policies, &present.policies) {
            restore(&mut element.mod_policy, &present.mod_policy);
        }
        for (element, present) in pairs(&mut group.groups, &present.groups) {
            self.restore_group(element, Some(present));
        }
    }

    fn validate(
        &self,
        current: &Bundle,
        tree: &ConfigTree,
        envelope: &Envelope,
        expiry: ExpiryCheck,
    ) -> Result<ChannelConfig, OutcomeFlaw> {
        ConfigChange::evaluate(&self.bundle, envelope, expiry)?.check_orderable()?;
        let next = Bundle::from_stored(current.channel_id().as_str(), tree.clone()).map_err(ChangeError::from)?;
        Ok(ChannelConfig::from_bundle(next).map_err(OrderableError::from)?)
    }
}

/// Makes `mod_policy` govern every element of the group. An element whose own `mod_policy` names no policy keeps it:
/// that name cannot be satisfied, so the element cannot be changed.
fn unprotect_group(group: &mut Group, path: &str, policies: &PolicyTree, mod_policy: &str) {
    let open = |present: &mut String| {
        let found = if present.starts_with('/') {
            policies.policy(present)
        } else {
            policies.group(path).and_then(|group| group.policy(present))
        };
        if found.is_some() {
            mod_policy.clone_into(present);
        }
    };
    open(&mut group.mod_policy);
    group.values.values_mut().for_each(|value| open(&mut value.mod_policy));
    group.policies.values_mut().for_each(|policy| open(&mut policy.mod_policy));
    for (name, child) in &mut group.groups {
        unprotect_group(child, &format!("{path}/{name}"), policies, mod_policy);
    }
}

fn always_satisfied() -> PolicyEntry {
    let rule = SignaturePolicyEnvelope { version: 0, rule: Some(n_out_of(0, Vec::new())), identities: Vec::new() };
    let kind = policy::PolicyType::Signature.into();
    let body = PolicyBody { kind, value: rule.encode_to_vec().into(), ..PolicyBody::default() };
    PolicyEntry { policy: Some(body), mod_policy: "Admins".to_owned(), ..PolicyEntry::default() }
}

/// The pairs of members that have the same name in both maps.
fn pairs<'a, M>(
    changed: &'a mut BTreeMap<String, M>,
    present: &'a BTreeMap<String, M>,
) -> impl Iterator<Item = (&'a mut M, &'a M)> {
    changed.iter_mut().filter_map(|(name, member)| Some((member, present.get(name)?)))
}

const ROOT_PATH: &str = "/Channel";
const POLICY: &str = "Anybody";
