//! The simulated frontends and the malicious client. `crate::world::clients` drives them.

pub(crate) mod adversary;
pub(crate) mod frontend;
