//! The update algorithm: read set, delta, versions, overlay.
//!
//! Until an update is authorised, nothing here takes memory for the present configuration, which may be far larger.

use std::collections::BTreeMap;

use super::authorisation;
use super::element::{Element, ElementKey, ElementKind, Elements, IllegalName, Place, flatten};
use super::error::{UpdateError, UpdateSet};
use super::reading::Update;
use crate::config::bundle::Bundle;
use crate::config::names::illegal_part;
use crate::config_tree::{Group, PolicyEntry, Value};

/// A view of the present configuration with the changed elements of an authorised update laid over it.
pub(super) struct Overlay<'a> {
    present: Option<&'a Group>,
    delta: Elements<'a>,
    /// The `mod_policy` given to elements that have none, or empty for no default. Channels of Fabric 1.0 have such
    /// elements, which could never be changed. Once the orderer group has capabilities, each update gives them a
    /// policy.
    default_mod_policy: &'static str,
    /// The first element whose change only some releases of Fabric find authorised.
    pub(super) disputed: Option<ElementKey>,
}

/// Checks an update: its versions, and its signatures under the policies of what it changes.
pub(super) fn authorise<'a>(current: &'a Bundle, update: &'a Update) -> Result<Overlay<'a>, UpdateError> {
    let channel = current.channel_id().as_str();
    if update.channel_id != channel {
        return Err(UpdateError::WrongChannel { named: update.channel_id.clone(), channel: channel.to_owned() });
    }
    let present = current.tree().root.as_ref();
    let read_set = elements_of(UpdateSet::Read, update.read_set.as_ref())?;
    check_read_set(&read_set, present)?;
    let delta = delta(update.read_set.as_ref(), elements_of(UpdateSet::Write, update.write_set.as_ref())?);
    let signatures = update.signatures()?;
    check_delta(&delta, present)?;
    let disputed = authorisation::check(current, &delta, &signatures)?;
    Ok(Overlay { disputed, ..Overlay::new(present, delta) })
}

/// The elements that an authorised update changes, by path.
pub(super) fn changed(update: &Update) -> impl Iterator<Item = ElementKey> {
    let written = flatten(update.write_set.as_ref()).unwrap_or_default();
    delta(update.read_set.as_ref(), written).into_keys().map(|place| place.key())
}

fn elements_of(set: UpdateSet, root: Option<&Group>) -> Result<Elements<'_>, UpdateError> {
    let name_it = |IllegalName { group, kind, name }| UpdateError::IllegalName { set, kind, group, name };
    flatten(root).map_err(name_it)
}

/// Every element of the read set must exist at the version that it names.
fn check_read_set(read_set: &Elements<'_>, present: Option<&Group>) -> Result<(), UpdateError> {
    for (place, read) in read_set {
        let Some(existing) = place.find(present) else {
            return Err(UpdateError::ReadUnknown { element: place.key() });
        };
        if existing.version() != read.version() {
            let (version, current) = (read.version(), existing.version());
            return Err(UpdateError::ReadVersion { element: place.key(), version, current });
        }
    }
    Ok(())
}

/// The elements of the write set that the read set lacks or has in another version.
fn delta<'a>(read_set: Option<&Group>, mut write_set: Elements<'a>) -> Elements<'a> {
    write_set.retain(|place, written| place.find(read_set).is_none_or(|read| read.version() != written.version()));
    write_set
}

fn check_delta(delta: &Elements<'_>, present: Option<&Group>) -> Result<(), UpdateError> {
    if delta.is_empty() {
        return Err(UpdateError::EmptyDelta);
    }
    for (place, changed) in delta {
        check_mod_policy(place, changed.mod_policy())?;
        check_version(place, changed.version(), place.find(present).as_ref().map(Element::version))?;
    }
    Ok(())
}

fn check_mod_policy(place: &Place<'_>, mod_policy: &str) -> Result<(), UpdateError> {
    if mod_policy.is_empty() {
        return Err(UpdateError::ModPolicyEmpty { element: place.key() });
    }
    if let Some(part) = illegal_part(mod_policy) {
        let (mod_policy, part) = (mod_policy.to_owned(), part.to_owned());
        return Err(UpdateError::ModPolicyIllegal { element: place.key(), mod_policy, part });
    }
    Ok(())
}

/// Checks that a new element has version 0, and a changed one its present version plus 1. Versions wrap around, as in
/// Go.
fn check_version(place: &Place<'_>, version: u64, current: Option<u64>) -> Result<(), UpdateError> {
    match current {
        None if version != 0 => Err(UpdateError::NewElementVersion { element: place.key(), version }),
        Some(current) if version != current.wrapping_add(1) => {
            Err(UpdateError::WrongVersion { element: place.key(), version, current })
        }
        _ => Ok(()),
    }
}

impl<'a> Overlay<'a> {
    fn new(present: Option<&'a Group>, delta: Elements<'a>) -> Self {
        let mut overlay = Self { present, delta, default_mod_policy: "", disputed: None };
        // If the orderer group has capabilities, elements without a `mod_policy` get `Admins`. As on peers, the value
        // `Capabilities` counts even if this update removes it from its group.
        let capabilities = Place::ROOT.member(ElementKind::Group, "Orderer").member(ElementKind::Value, "Capabilities");
        if overlay.get(&capabilities).is_some() {
            overlay.default_mod_policy = "Admins";
        }
        overlay
    }

    fn get(&self, place: &Place<'a>) -> Option<Element<'a>> {
        self.delta.get(place).copied().or_else(|| place.find(self.present))
    }

    /// The first changed element if the update has no effect on the tree, else `None`. An update has no effect if it
    /// only adds elements that no existing group lists.
    pub(super) fn change_without_effect(&self) -> Option<ElementKey> {
        let has_effect = self.delta.keys().any(|place| place.find(self.present).is_some())
            || !self.default_mod_policy.is_empty() && self.present.is_some_and(lacks_a_mod_policy);
        self.delta.keys().next().filter(|_| !has_effect).map(Place::key)
    }

    /// Builds the root group of the configuration that the update leads to.
    pub(super) fn rebuild(&self) -> Group {
        match self.get(&Place::ROOT) {
            Some(Element::Group(root)) => self.rebuild_group(&Place::ROOT, root),
            _ => Group::default(),
        }
    }

    /// Builds a group of the next configuration with the members that `listed` names, each in its updated form if the
    /// update changes it. A named member always exists: in the present configuration or, if it is new, in the update.
    fn rebuild_group(&self, at: &Place<'a>, listed: &'a Group) -> Group {
        Group {
            version: listed.version,
            groups: rebuild_members(&listed.groups, |name, child| {
                let place = at.member(ElementKind::Group, name);
                let child = match self.get(&place) {
                    Some(Element::Group(group)) => group,
                    _ => child,
                };
                self.rebuild_group(&place, child)
            }),
            values: rebuild_members(&listed.values, |name, value| {
                let mut value: Value = match self.get(&at.member(ElementKind::Value, name)) {
                    Some(Element::Value(value)) => value.clone(),
                    _ => value.clone(),
                };
                self.set_mod_policy(&mut value.mod_policy);
                value
            }),
            policies: rebuild_members(&listed.policies, |name, policy| {
                let mut policy: PolicyEntry = match self.get(&at.member(ElementKind::Policy, name)) {
                    Some(Element::Policy(policy)) => policy.clone(),
                    _ => policy.clone(),
                };
                self.set_mod_policy(&mut policy.mod_policy);
                policy
            }),
            mod_policy: match listed.mod_policy.as_str() {
                "" => self.default_mod_policy.to_owned(),
                mod_policy => mod_policy.to_owned(),
            },
            unknown: listed.unknown.clone(),
        }
    }

    fn set_mod_policy(&self, mod_policy: &mut String) {
        if mod_policy.is_empty() {
            self.default_mod_policy.clone_into(mod_policy);
        }
    }
}

fn lacks_a_mod_policy(group: &Group) -> bool {
    group.mod_policy.is_empty()
        || group.values.values().any(|value| value.mod_policy.is_empty())
        || group.policies.values().any(|policy| policy.mod_policy.is_empty())
        || group.groups.values().any(lacks_a_mod_policy)
}

fn rebuild_members<'a, M>(
    listed: &'a BTreeMap<String, M>,
    member: impl Fn(&'a str, &'a M) -> M,
) -> BTreeMap<String, M> {
    listed.iter().map(|(name, element)| (name.clone(), member(name, element))).collect()
}
