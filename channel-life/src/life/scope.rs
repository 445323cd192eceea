//! For which channels a process serves clients.

/// For which of its channels a process serves clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Only the channels that the process orders.
    Ordered,
    /// The channels that the process orders or follows.
    Followed,
    /// All channels. The process is a standalone frontend, and orders none.
    Frontend,
}
