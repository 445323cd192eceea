//! What this process knows of each of its channels.

pub mod info;
pub(crate) mod intended_consenter;
