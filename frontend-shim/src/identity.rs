//! The Fabric identity with which this process signs.

pub mod local_msp;
pub mod signing;
pub mod token;
