//! The frontend as a client of the ordering nodes: envelopes go out, signed blocks come back.

pub(crate) mod collector;
pub mod counters;
pub mod frame;
pub mod frontend;
pub(crate) mod inbox;
pub mod node_handle;
pub(crate) mod node_link;
pub(crate) mod reach;
pub(crate) mod relay;
pub mod router;
pub(crate) mod subscriptions;
