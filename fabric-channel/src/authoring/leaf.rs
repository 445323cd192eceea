//! What the leaves of a configuration tree have in common when configurations are compared.

use crate::config_tree::{PolicyEntry, Value};

/// A value or a policy.
pub(super) trait Leaf: Clone + Default + PartialEq {
    fn version(&self) -> u64;

    /// A copy with another version.
    fn at_version(&self, version: u64) -> Self;

    /// True if both are equal apart from their versions.
    fn is_same(&self, other: &Self) -> bool {
        self.at_version(other.version()) == *other
    }
}

impl Leaf for Value {
    fn version(&self) -> u64 {
        self.version
    }

    fn at_version(&self, version: u64) -> Self {
        Self { version, ..self.clone() }
    }
}

impl Leaf for PolicyEntry {
    fn version(&self) -> u64 {
        self.version
    }

    fn at_version(&self, version: u64) -> Self {
        Self { version, ..self.clone() }
    }
}
