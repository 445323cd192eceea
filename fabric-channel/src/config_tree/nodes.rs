//! The nodes of a configuration tree: groups, values and policies, each with its unknown protobuf fields.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::unknown::UnknownFields;

/// The message `Config`: a whole configuration and how many updates led to it. Unknown fields of this outermost message
/// are dropped; peers do not compare them, and no update preserves them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfigTree {
    /// How many updates led here.
    pub sequence: u64,
    /// The group `/Channel`; every valid configuration has one.
    pub root: Option<Group>,
}

/// The message `ConfigGroup`: an inner node of the tree.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Group {
    /// Grows when the group's list of members or its `mod_policy` changes, but not when the content of a member does.
    pub version: u64,
    pub groups: BTreeMap<String, Group>,
    pub values: BTreeMap<String, Value>,
    pub policies: BTreeMap<String, PolicyEntry>,
    /// The name of the policy that an update must satisfy to change this group.
    pub mod_policy: String,
    pub unknown: UnknownFields,
}

/// The message `ConfigValue`: a leaf that holds a marshalled message, whose type depends on the value's name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Value {
    /// Grows by one with each update that changes this value.
    pub version: u64,
    /// A marshalled message, never re-encoded.
    pub value: Bytes,
    /// The name of the policy that an update must satisfy to change this value.
    pub mod_policy: String,
    pub unknown: UnknownFields,
}

/// A leaf that holds a policy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PolicyEntry {
    /// Grows by one with each update that changes this policy.
    pub version: u64,
    /// The policy, if present. An absent policy differs from an empty one.
    pub policy: Option<PolicyBody>,
    /// The name of the policy that an update must satisfy to change this policy.
    pub mod_policy: String,
    pub unknown: UnknownFields,
}

/// The message `Policy`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PolicyBody {
    /// SIGNATURE or IMPLICIT_META, as a number.
    pub kind: i32,
    /// A marshalled `SignaturePolicyEnvelope` or `ImplicitMetaPolicy`, depending on `kind`. It is never re-encoded.
    pub value: Bytes,
    pub unknown: UnknownFields,
}

impl ConfigTree {
    /// The group below the root with this name.
    #[must_use]
    pub fn group(&self, name: &str) -> Option<&Group> {
        self.root.as_ref()?.groups.get(name)
    }
}
