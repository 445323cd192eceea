//! The elements of a configuration tree, flattened: what an update changes one by one.
//!
//! Groups, values and policies each have their own name space, so an element is known by its kind and its path.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use crate::config::names::is_legal_name;
use crate::config_tree::{Group, PolicyEntry, Value};

/// Whether an element is a group, a value or a policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ElementKind {
    /// A group, which is an inner node of the tree.
    Group,
    /// A leaf with a value.
    Value,
    /// A leaf with a policy.
    Policy,
}

/// The kind and path of an element; prints as `value /Channel/Orderer/BatchSize`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ElementKey {
    path: String,
    kind: ElementKind,
}

/// One element of a tree.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Element<'a> {
    Group(&'a Group),
    Value(&'a Value),
    Policy(&'a PolicyEntry),
}

/// An element's location, as names borrowed from its tree. It sorts like its [`ElementKey`] without building that path,
/// which may have 4 KiB.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Place<'a> {
    /// The names along the path, without the root's.
    names: Vec<&'a str>,
    kind: ElementKind,
}

/// Elements by place. A group comes before its members.
pub(crate) type Elements<'a> = BTreeMap<Place<'a>, Element<'a>>;

/// An illegal element name, with its location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IllegalName {
    pub(crate) group: String,
    pub(crate) kind: ElementKind,
    pub(crate) name: String,
}

impl ElementKey {
    /// The absolute path, beginning with `/Channel`.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    #[must_use]
    pub fn kind(&self) -> ElementKind {
        self.kind
    }

    /// The path of the group whose policies a relative `mod_policy` names: a group's own, or the one that holds the
    /// leaf.
    pub(crate) fn policy_group(&self) -> &str {
        match self.kind {
            ElementKind::Group => &self.path,
            _ => self.path.rsplit_once('/').map_or("", |(group, _)| group),
        }
    }
}

impl fmt::Display for ElementKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.kind, self.path)
    }
}

impl fmt::Display for ElementKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Group => "group",
            Self::Value => "value",
            Self::Policy => "policy",
        })
    }
}

impl<'a> Element<'a> {
    pub(crate) fn version(&self) -> u64 {
        match self {
            Self::Group(group) => group.version,
            Self::Value(value) => value.version,
            Self::Policy(policy) => policy.version,
        }
    }

    pub(crate) fn mod_policy(&self) -> &'a str {
        match *self {
            Self::Group(group) => &group.mod_policy,
            Self::Value(value) => &value.mod_policy,
            Self::Policy(policy) => &policy.mod_policy,
        }
    }
}

impl<'a> Place<'a> {
    pub(crate) const ROOT: Self = Self { names: Vec::new(), kind: ElementKind::Group };

    /// The member of this group with this name.
    pub(crate) fn member(&self, kind: ElementKind, name: &'a str) -> Self {
        Self { names: [&self.names[..], &[name]].concat(), kind }
    }

    pub(crate) fn key(&self) -> ElementKey {
        ElementKey { path: [&[ROOT_PATH], &self.names[..]].concat().join("/"), kind: self.kind }
    }

    /// The element at this place of a tree.
    pub(crate) fn find<'t>(&self, root: Option<&'t Group>) -> Option<Element<'t>> {
        let Some((name, groups)) = self.names.split_last() else { return root.map(Element::Group) };
        let group = groups.iter().try_fold(root?, |group, name| group.groups.get(*name))?;
        match self.kind {
            ElementKind::Group => group.groups.get(*name).map(Element::Group),
            ElementKind::Value => group.values.get(*name).map(Element::Value),
            ElementKind::Policy => group.policies.get(*name).map(Element::Policy),
        }
    }

    /// The bytes of the name at index `at`, followed by `/` if the path goes on. Comparing these orders two places as
    /// their full paths would.
    fn path_at(&self, at: usize) -> impl Iterator<Item = u8> {
        self.names[at].bytes().chain((at + 1 < self.names.len()).then_some(b'/'))
    }
}

impl Ord for Place<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        match self.names.iter().zip(&other.names).position(|(ours, theirs)| ours != theirs) {
            Some(at) => self.path_at(at).cmp(other.path_at(at)),
            None => (self.names.len(), self.kind).cmp(&(other.names.len(), other.kind)),
        }
    }
}

impl PartialOrd for Place<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// All elements of a tree; none of an absent one.
pub(crate) fn flatten(root: Option<&Group>) -> Result<Elements<'_>, IllegalName> {
    let mut elements = Elements::new();
    if let Some(root) = root {
        elements.insert(Place::ROOT, Element::Group(root));
        flatten_members(&Place::ROOT, root, &mut elements)?;
    }
    Ok(elements)
}

fn flatten_members<'a>(at: &Place<'a>, group: &'a Group, elements: &mut Elements<'a>) -> Result<(), IllegalName> {
    let place = |kind: ElementKind, name: &'a str| {
        if is_legal_name(name) {
            return Ok(at.member(kind, name));
        }
        Err(IllegalName { group: at.key().path, kind, name: name.to_owned() })
    };
    for (name, value) in &group.values {
        elements.insert(place(ElementKind::Value, name)?, Element::Value(value));
    }
    for (name, policy) in &group.policies {
        elements.insert(place(ElementKind::Policy, name)?, Element::Policy(policy));
    }
    for (name, child) in &group.groups {
        let place = place(ElementKind::Group, name)?;
        flatten_members(&place, child, elements)?;
        elements.insert(place, Element::Group(child));
    }
    Ok(())
}

const ROOT_PATH: &str = "/Channel";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_sort_as_their_keys() {
        let kinds = [ElementKind::Group, ElementKind::Value, ElementKind::Policy];
        let members = |group: &Place<'static>| {
            ["a", "a-", "a.b", "a0", "b"].into_iter().flat_map(|name| kinds.map(|it| group.member(it, name))).collect()
        };
        let mut places: Vec<_> = members(&Place::ROOT);
        places.extend(places.clone().iter().flat_map(members).chain([Place::ROOT]));
        for (one, other) in places.iter().flat_map(|one| places.iter().map(move |other| (one, other))) {
            assert_eq!(one.cmp(other), one.key().cmp(&other.key()), "{} and {}", one.key(), other.key());
        }
    }
}
