//! Edits of group marks: names in `/Channel/Orderer` that, together with the consenters, select a channel's ordering
//! group. A mark is written as a capability, or in its *portable* form, which Fabric's orderers accept, as the name of
//! a policy.

use std::num::NonZeroU32;

use fabric_proto::common::policy::PolicyType;
use fabric_proto::wire::push_content;

use super::error::EditError;
use super::lookup::{edit_value, group_mut};
use crate::authoring::message::Fields;
use crate::config::capabilities::{INCARNATION_PREFIX, MARK_PREFIX, OrdererCapabilities, PORTABLE_PREFIX};
use crate::config::named_settings::NamedSettings;
use crate::config_tree::{ConfigTree, Group, PolicyBody, PolicyEntry};

/// Writes into the configuration the group mark that fixes these shared settings for all nodes, in place of any earlier
/// one.
///
/// # Errors
/// [`EditError`] if there is no orderer group, or its capabilities do not parse.
pub fn set_settings(tree: &mut ConfigTree, settings: &NamedSettings) -> Result<(), EditError> {
    set_group_mark(tree, NamedSettings::PREFIX, Some(&settings.mark()))
}

/// Writes this incarnation into the configuration, in place of any earlier one. An incarnation is a number that serves
/// only to give the channel a new ordering group.
///
/// # Errors
/// [`EditError`] if there is no orderer group, or its capabilities do not parse.
pub fn set_incarnation(tree: &mut ConfigTree, incarnation: NonZeroU32) -> Result<(), EditError> {
    set_group_mark(tree, INCARNATION_PREFIX, Some(&OrdererCapabilities::incarnation_mark(incarnation)))
}

/// Replaces the group marks that begin with `prefix` by `mark`, which is not validated. It is written as a policy if
/// the configuration has any mark in that form, and otherwise as a capability.
///
/// # Errors
/// [`EditError`] if there is no orderer group, or its capabilities do not parse.
pub fn set_group_mark(tree: &mut ConfigTree, prefix: &str, mark: Option<&str>) -> Result<(), EditError> {
    let orderer = group_mut(tree, &["Orderer"])?;
    let is_portable = orderer.policies.keys().any(|name| name.starts_with(PORTABLE_PREFIX));
    let kept = mark.filter(|_| is_portable).map(|mark| add_portable(orderer, mark));
    let replaced = prefix.replace('_', "-");
    let is_replaced = |name: &String| name.starts_with(PORTABLE_PREFIX) && name.starts_with(&replaced);
    orderer.policies.retain(|name, _| !is_replaced(name) || Some(name) == kept.as_ref());
    replace_capabilities(orderer, prefix, mark.filter(|_| !is_portable)).map(drop)
}

/// Rewrites all group marks from capabilities, which Fabric's orderers refuse, to policy names, which they accept. The
/// channel stays in its ordering group.
pub fn make_marks_portable(tree: &mut ConfigTree) -> Result<(), EditError> {
    let orderer = group_mut(tree, &["Orderer"])?;
    for mark in replace_capabilities(orderer, MARK_PREFIX, None)? {
        add_portable(orderer, &mark);
    }
    Ok(())
}

/// Adds a group mark as a policy, the form that Fabric's orderers accept, and returns the policy's name. Nothing refers
/// to that policy, so its rule, ANY Admins, grants nothing.
fn add_portable(orderer: &mut Group, mark: &str) -> String {
    let (name, mut rule) = (mark.replace('_', "-"), Vec::new());
    push_content(&mut rule, 1, b"Admins");
    let policy =
        Some(PolicyBody { kind: PolicyType::ImplicitMeta.into(), value: rule.into(), ..PolicyBody::default() });
    let entry = PolicyEntry { policy, mod_policy: "Admins".to_owned(), ..PolicyEntry::default() };
    orderer.policies.entry(name.clone()).or_insert(entry);
    name
}

/// Replaces the orderer capabilities that begin with `prefix` by `mark`, and returns the removed names.
fn replace_capabilities(orderer: &mut Group, prefix: &str, mark: Option<&str>) -> Result<Vec<String>, EditError> {
    let mut replaced = Vec::new();
    edit_value(orderer, "/Channel/Orderer", "Capabilities", |fields| {
        let malformed = |_| EditError::Malformed("/Channel/Orderer/Capabilities".to_owned());
        let mut entries = Vec::new();
        for entry in fields.contents(1) {
            let name = Fields::read(&entry).map_err(malformed)?.contents(1).pop().unwrap_or_default();
            if name.starts_with(prefix.as_bytes()) {
                replaced.push(String::from_utf8_lossy(&name).into_owned());
            } else {
                entries.push((name, entry));
            }
        }
        entries.extend(mark.map(|mark| (mark.into(), entry(mark))));
        // Fabric's tools write maps sorted by key, and would report any other order as a change.
        entries.sort();
        fields.set_contents(1, entries.into_iter().map(|(_, entry)| entry));
        Ok(())
    })?;
    Ok(replaced)
}

/// An encoded entry of the `Capabilities` map: the name, with an empty message as its value.
fn entry(name: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    push_content(&mut bytes, 1, name.as_bytes());
    push_content(&mut bytes, 2, &[]);
    bytes
}
