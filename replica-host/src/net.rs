//! Connections: how they are accepted, whom they lead to, how frames cross them.

pub mod descriptors;
pub mod directory;
pub mod framing;
pub mod listener;
pub mod outbox;
