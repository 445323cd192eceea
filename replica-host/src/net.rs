//! The network layer below every connection of a replica.

pub mod byte_stream;
pub mod descriptors;
pub mod directory;
pub mod framing;
pub mod listener;
pub mod outbox;
pub(crate) mod resolver;
pub mod restart;
pub mod tcp;
#[cfg(test)]
pub(crate) mod test_clock;
pub mod unix;
