//! Creation of the genesis block of a new channel.
//!
//! `profile` describes the channel and builds the block; `organization` describes one organization in it.

pub(crate) mod organization;
pub(crate) mod profile;
