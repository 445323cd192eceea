//! What a node does with the order: it cuts, signs and stores the blocks of a group's channels.

pub mod application;
pub mod embedded;
pub mod group;
pub mod hosted;
pub mod joined;
mod opening_votes;
pub mod resubmission;
mod signature_style;
pub mod signer;
pub mod tentative;
pub mod validator;
