//! Tests of four real node processes that are killed, stopped or attacked while they order.

mod audit;
pub mod chains;
mod config_updates;
mod crashes;
mod fabric_material;
mod frontends;
mod garbage;
mod gateways;
mod lost_disks;
mod ordering;
mod overload;
mod own_tls;
mod pruning;
mod releases;
mod session_numbers;
mod settings;
mod stages;
mod standalone_frontend;
mod traces;
mod unix_socket;
