//! The network layer below the mesh and the clients' sessions.

pub mod descriptors;
pub mod directory;
pub mod framing;
pub mod listener;
pub mod outbox;
