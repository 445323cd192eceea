//! The standalone frontend process. A node reuses its log and its status report.

pub mod config;
mod group_frontends;
pub mod log;
mod repair;
pub mod standalone;
pub mod status;
