//! Edits of the group marks of the orderer group.

use std::num::NonZeroU32;

use fabric_proto::common::policy::PolicyType;
use fabric_proto::wire::push_content;

use super::{EditError, edit_value, group_mut};
use crate::authoring::message::Fields;
use crate::config::capabilities::{INCARNATION_PREFIX, MARK_PREFIX, OrdererCapabilities, PORTABLE_PREFIX};
use crate::config::config_tree::{ConfigTree, Group, PolicyBody, PolicyEntry};
use crate::config::named_settings::NamedSettings;

/// Lets the configuration name these shared settings, in place of any that it names.
///
/// # Errors
/// [`EditError`] if there is no orderer group, or its capabilities do not parse.
pub fn set_settings(tree: &mut ConfigTree, settings: &NamedSettings) -> Result<(), EditError> {
    set_group_mark(tree, NamedSettings::PREFIX, Some(&settings.mark()))
}

/// Lets the configuration name this incarnation, in place of any that it names.
///
/// # Errors
/// [`EditError`] if there is no orderer group, or its capabilities do not parse.
pub fn set_incarnation(tree: &mut ConfigTree, incarnation: NonZeroU32) -> Result<(), EditError> {
    set_group_mark(tree, INCARNATION_PREFIX, Some(&OrdererCapabilities::incarnation_mark(incarnation)))
}

/// Replaces the marks that begin with `prefix` by `mark`, which is portable if any mark was. It does not check the mark.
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

/// Gives all marks the form that Fabric's orderers accept. The channel stays in its group.
pub fn make_marks_portable(tree: &mut ConfigTree) -> Result<(), EditError> {
    let orderer = group_mut(tree, &["Orderer"])?;
    for mark in replace_capabilities(orderer, MARK_PREFIX, None)? {
        add_portable(orderer, &mark);
    }
    Ok(())
}

/// Adds `mark` in its portable form, a policy, and returns the policy's name. Nothing refers to that policy, so its
/// rule, ANY Admins, grants nothing.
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

/// A map entry whose value is an empty message.
fn entry(name: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    push_content(&mut bytes, 1, name.as_bytes());
    push_content(&mut bytes, 2, &[]);
    bytes
}
