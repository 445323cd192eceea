//! The frontend as a client of the ordering nodes: envelopes go out, signed blocks come back.

mod collector;
pub mod counters;
pub mod digests;
pub mod dispatch;
pub mod frame;
pub mod frontend;
mod hand_off;
pub mod hint;
mod inbox;
mod node_handle;
mod node_link;
mod quorum_watch;
mod reach;
mod relay;
pub mod router;
mod sealing;
mod sequence_bases;
mod subscriptions;
pub mod trial;
