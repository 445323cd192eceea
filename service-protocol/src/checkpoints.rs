//! What the checkpoints of the members tell when they differ.

pub mod camps;
pub mod dissent;
