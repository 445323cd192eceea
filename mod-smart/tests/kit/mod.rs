//! The test kit: the parts of a host that every test program needs to run real replicas.
//!
//! Each instrument adds its own network, application and checks.

pub mod disk;
pub mod host;
pub mod keys;
