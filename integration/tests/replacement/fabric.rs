//! Tests that run Fabric's own programs with the `orderer` processes.

mod block_validation;
mod consenters;
mod frontends;
mod left_to_fabric;
mod metrics;
mod migration;
mod new_network;
pub mod old_chains;
mod osnadmin;
mod pause;
mod real_peer;
mod real_settings;
mod real_succession;
pub mod release;
mod round_trip;
pub mod stage;
pub mod takeover;
mod transactions;
