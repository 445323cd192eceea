//! The life of channels at a node: joined, followed, caught up, moved and removed.

pub mod administration;
pub mod catch_up;
pub mod participation;
pub mod registrar;
pub(crate) mod verified_chain;
