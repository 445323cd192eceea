//! Thread pools for processor-bound work, such as verifying input before it reaches a replica, or signing.
//!
//! Both the jobs and the threads are bounded. A caller that waits for capacity stops reading its socket, which gives
//! the sender back-pressure. Clients control how much they send, so they have their own bounds in bytes and are
//! scheduled fairly ([`ClientWork`]).

pub mod blocking;
mod client;
mod fair_queue;
mod pool;
mod quotas;
#[cfg(test)]
mod tests;
pub mod threads;

pub use self::client::{ClientRoom, ClientWork, ReadFrame, RegisteredSession, SMALL_BYTES_MAX};
pub use self::pool::{PoolError, WorkPool};
pub use self::quotas::{CLIENT_BYTES_MAX, CLIENTS_BYTES_MAX, LARGE_FRAMES_MAX};
pub use crate::log::ongoing;
