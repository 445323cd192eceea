//! The life cycle of a node's channels, from joining to removal.

pub mod administration;
pub(crate) mod follower;
pub(crate) mod move_detection;
pub mod participation;
pub(crate) mod performer;
pub mod registrar;
mod start;
pub(crate) mod takeover;
mod trial;
mod upkeep;
