//! The Fabric identity of this process, which signs blocks and CONFIG envelopes.

pub mod local_msp;
pub mod signing;
pub mod token;
