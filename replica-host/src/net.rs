//! The network layer below every connection of a replica.

pub mod byte_stream;
pub mod directory;
pub mod framing;
pub mod listener;
pub mod outbox;
pub mod restart;
#[cfg(test)]
pub(crate) mod test_clock;
pub mod unix;

pub use crate::sockets::{descriptors, tcp};
