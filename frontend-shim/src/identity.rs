//! The keys and certificates with which this process signs and recognises its TLS clients, handled by Fabric's rules.

pub mod client_chains;
pub mod local_msp;
pub mod signing;
pub mod token;
