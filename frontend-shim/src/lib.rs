//! The frontend: Fabric's AtomicBroadcast in front of an ordering cluster.
//!
//! Towards clients it is an orderer ([`api`]): envelopes come in by Broadcast and are validated by [`admission`], and
//! certified blocks leave by Deliver. Towards the cluster it is a client of Mod-SMaRt ([`links`]): it relays envelopes
//! to the nodes and collects the blocks that they sign. `orderer-node` runs it, inside a node or as a process of its
//! own.
#![forbid(unsafe_code)]

pub mod admission;
pub mod api;
pub mod audit;
pub mod channels;
pub mod identity;
pub mod limits;
pub mod links;
pub mod recorders;
pub mod release;
pub mod status;
pub mod traces;
