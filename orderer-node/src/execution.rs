//! Executes a group's decisions, turning them into the signed blocks of its channels.

pub mod application;
mod block_hashes;
pub(crate) mod copies;
mod cut_times;
pub mod embedded;
pub(crate) mod evidence;
pub mod group;
pub mod hosted;
pub mod joined;
pub(crate) mod observer;
mod opening_votes;
pub(crate) mod own_requests;
pub mod resubmission;
mod signature_style;
pub mod signer;
pub mod tentative;
pub mod validator;
