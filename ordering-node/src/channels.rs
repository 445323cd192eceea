//! The life cycle of a node's channels, from joining to removal.

pub mod administration;
pub mod catch_up;
pub mod participation;
pub mod registrar;
