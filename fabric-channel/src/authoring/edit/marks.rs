//! Edits of the group marks among the capabilities of the orderer group.

use std::num::NonZeroU32;

use fabric_proto::wire::push_content;

use super::{EditError, edit_value, group_mut};
use crate::authoring::message::Fields;
use crate::config::capabilities::{INCARNATION_PREFIX, OrdererCapabilities};
use crate::config::config_tree::ConfigTree;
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

/// Replaces the orderer capabilities that begin with `prefix` by `mark`. It does not check the mark.
///
/// # Errors
/// [`EditError`] if there is no orderer group, or its capabilities do not parse.
pub fn set_group_mark(tree: &mut ConfigTree, prefix: &str, mark: Option<&str>) -> Result<(), EditError> {
    edit_value(group_mut(tree, &["Orderer"])?, "/Channel/Orderer", "Capabilities", |fields| {
        let malformed = |_| EditError::Malformed("/Channel/Orderer/Capabilities".to_owned());
        let mut entries = Vec::new();
        for entry in fields.contents(1) {
            let name = Fields::read(&entry).map_err(malformed)?.contents(1).pop().unwrap_or_default();
            if !name.starts_with(prefix.as_bytes()) {
                entries.push((name, entry));
            }
        }
        entries.extend(mark.map(|mark| (mark.into(), entry(mark))));
        // Fabric's tools write maps in the order of their keys, and would see a change in any other.
        entries.sort();
        fields.set_contents(1, entries.into_iter().map(|(_, entry)| entry));
        Ok(())
    })
}

/// A map entry whose value is an empty message.
fn entry(name: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    push_content(&mut bytes, 1, name.as_bytes());
    push_content(&mut bytes, 2, &[]);
    bytes
}
