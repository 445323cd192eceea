//! Fabric's rules for the keys and certificates at the edge of this process.

pub mod client_chains;
pub mod local_msp;
pub mod signing;
pub mod token;
