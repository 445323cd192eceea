//! The result of placing a process at an emulated site.

use std::collections::BTreeMap;

/// The emulated site of one process, with the addresses by which it reaches the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Placement {
    /// The name of the process's site.
    pub(super) site: Option<String>,
    /// The relay to dial instead of a node's `host:port`.
    pub(super) addresses: BTreeMap<String, String>,
}
