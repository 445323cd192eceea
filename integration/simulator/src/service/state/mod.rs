//! The data that a service's world consists of. The modules beside this one change it.

pub(super) mod adversary;
pub(super) mod checks;
pub(super) mod node;
pub(super) mod replica;
pub(super) mod user;
