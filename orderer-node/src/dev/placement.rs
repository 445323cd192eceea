//! Where `dev --wan` has placed a process, to emulate wide-area delays.

use std::collections::BTreeMap;

/// The emulated site of one process, with the addresses by which it reaches the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Placement {
    /// The name of the process's site.
    pub(super) site: Option<String>,
    /// For a node's `host:port`, the address of the delaying proxy to dial instead.
    pub(super) addresses: BTreeMap<String, String>,
}
