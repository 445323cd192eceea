//! Fabric's AtomicBroadcast in front of an ordering cluster, as a library and as the program `frontend-shim`.
//!
//! What serves clients is in `ordering-frontend`. A standalone frontend is a node without a vote, so `ordering-node` starts
//! it. This crate gives their items the paths that programs use, and keeps those of earlier releases.
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod program;

pub use ordering_frontend::{admission, api, audit, channels, extras, identity, limits, links, release, traces};

/// The standalone frontend process. A node reuses its log and its status report.
pub mod process {
    pub use ordering_frontend::process::{log, status};
    pub use ordering_node::standalone::{self, config};
}
