//! The Fabric channel that the simulated service orders.

pub(crate) mod contraband;
pub mod genesis;
pub(crate) mod members;
pub(crate) mod updates;
