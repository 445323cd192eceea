//! Executes a group's decisions, turning them into the signed blocks of its channels.

pub mod application;
mod block_hashes;
pub mod catch_up;
pub(crate) mod copies;
pub(crate) mod cut_times;
pub(crate) mod evidence;
pub mod hosted;
pub mod joined;
pub(crate) mod observer;
pub(crate) mod opening_votes;
pub(crate) mod own_requests;
pub mod resubmission;
mod signature_style;
pub mod signer;
pub mod tentative;
pub mod validator;
