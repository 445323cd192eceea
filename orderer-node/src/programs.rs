//! The command lines of the programs.

pub mod frontend_shim;
pub mod orderer;
pub mod orderer_node;
