//! Adversaries that abuse the role of the leader.

pub(crate) mod censor;
pub(crate) mod equivocator;
pub(crate) mod slow_leader;
pub(crate) mod smuggler;
pub(crate) mod twin;
pub(crate) mod withholder;
