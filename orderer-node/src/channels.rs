//! The life cycle of a node's channels, from joining to removal.

pub mod administration;
pub mod catch_up;
mod growing_timeout;
pub mod participation;
pub mod registrar;
