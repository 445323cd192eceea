//! One ordering node: the process that runs the ordering service on a replica for each of its groups.
//!
//! `replica-host` runs the replicas. This crate adds what is Fabric's: [`execution`] turns decisions into signed
//! blocks, [`sessions`] serves frontends, and [`channels`] joins, moves and removes channels. A [`standalone`]
//! frontend is such a process without a vote.
//!
//! # Why it differs from Fabric's orderer
//!
//! docs/differences-from-fabric.md lists the differences. These are the reasons that no single module holds:
//!
//! - Broadcast accepts envelopes during a leader change, because acknowledging needs no leader.
//! - A duplicate gets SUCCESS. With 503, a gateway would report a failure for a committed transaction.
//! - A `BFT` channel orders every message type that Raft does, because what is acknowledged must be ordered.
//! - Its blocks are cut after the shorter of two timeouts, because an operator may have set either as the longest wait.
//! - The dead leader of an idle channel stays, because deadlines belong to requests.
//! - A node whose certificate has expired starts, so that the group keeps its quorum during the renewal.
//! - A node that a channel does not accept answers updates with 503, because another orderer can serve the client.
//! - A config block has at most 4 MiB, because every checkpoint holds it.
//! - If TLS with the cluster's client certificate fails, blocks are pulled with the listener's settings, because
//!   networks that were set up for 0.1.0 rely on that.
#![forbid(unsafe_code)]

pub mod channel_table;
pub mod channels;
pub mod cli;
pub mod client;
pub mod commands;
pub mod config;
mod data_folder;
pub mod dev;
pub mod disk_space;
pub mod error_text;
pub mod execution;
pub mod exit_status;
pub mod fault;
pub mod groups;
mod health;
pub mod http_server;
pub mod keys;
pub mod ledgers;
mod life_lock;
pub mod logging;
pub mod node;
pub mod operations;
pub mod runtime;
pub mod sessions;
pub mod standalone;
pub mod status;
pub mod stop_signals;
mod tasks;
mod warning;
