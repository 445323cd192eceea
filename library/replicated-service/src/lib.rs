//! Replicates any deterministic service against Byzantine faults: see [`Service`], [`Node`] and [`Client`].
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod client;
mod direct;
mod error;
mod files;
mod key;
mod link;
mod local;
mod node;
mod node_config;

pub use bytes::Bytes;
pub use futures::future::BoxFuture;
pub use mod_smart::settings::{FaultModel, GroupSettings, WrittenSettings};
pub use mod_smart::{ReplicaId, View, Voters};
pub use service_protocol::identity::{BadKey, Caller, PublicKey};
pub use service_protocol::limits::OPERATION_BYTES_MAX;
pub use service_protocol::membership::{BadMembership, Member, Membership, MembershipBuilder};
pub use service_protocol::outcome::Failure;
pub use service_protocol::paged_map::PagedMap;
pub use service_protocol::service::{At, BadState, Service, State, Storage};
pub use service_protocol::testing;

pub use self::client::{Client, ClientConfig};
pub use self::direct::Direct;
pub use self::error::Error;
pub use self::files::{is_empty_folder, read_membership, write_membership};
pub use self::key::{SecretKey, switch_signature_tables_off};
pub use self::local::LocalGroup;
pub use self::node::{Node, NodeStatus};
pub use self::node_config::NodeConfig;
