//! Hosts a Mod-SMaRt replica of any application.
//!
//! The protocol is in `mod-smart`, which performs no I/O. This crate gives it links between members, a journal,
//! checkpoints and recovery. It names no Fabric type: the ordering service is one implementation of [`Application`],
//! and the crate `replicated-service`, which is easier to use, has another.
//!
//! To host a replica, start a [`mesh::Mesh`] and pass it to a [`replica::ReplicaBuilder`].
//!
//! The default feature `subscriber` adds what in [`log`] needs `tracing-subscriber`.
#![forbid(unsafe_code)]

mod application;
pub mod checkpoint;
pub mod dictionary;
pub mod disk;
pub mod double_vote;
mod fault;
pub mod files;
pub mod histogram;
pub mod journal;
pub mod keys;
pub mod log;
pub mod mesh;
pub mod net;
pub mod replica;
pub mod session_number;
pub mod settings;
mod sockets;
pub mod stages;
#[cfg(test)]
mod test_keys;
pub mod tls;
pub mod work_pool;

pub use application::{Application, Clients, Rejection, Validator};
pub use fault::{Faults, HostFault, StartError};
