//! A frontend as a process of its own, with the parts that a node shares: its log and its status report.

pub mod config;
mod group_frontends;
pub mod log;
pub mod standalone;
pub mod status;
