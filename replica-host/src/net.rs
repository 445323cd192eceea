//! The network layer below every connection of a replica.

#[doc(hidden)]
pub mod byte_stream;
pub mod descriptors;
pub mod directory;
pub mod framing;
pub mod listener;
pub mod outbox;
pub(crate) mod resolver;
#[doc(hidden)]
pub mod restart;
#[doc(hidden)]
pub mod tcp;
#[cfg(test)]
pub(crate) mod test_clock;
#[doc(hidden)]
pub mod unix;
