//! Authoring of configuration updates: from an administrator's edit to a signed envelope.
//!
//! ```text
//! ConfigTree --edit--> ConfigTree          edits: batch size, endpoints, ACLs, organizations, consenters
//! compute_update(current, desired)         smallest read and write sets that lead from one to the other
//! UpdateDraft                              the unsigned CONFIG_UPDATE envelope around them
//! SignedUpdate                             signatures are added, then the sender's outer envelope
//! Outcome                                  the result of an update as if fully signed, and whether it is valid
//! ```
//!
//! This is the counterpart of [`crate::update`]: once its signatures satisfy the `mod_policy` of each changed element,
//! an update made here leads exactly to the desired tree. Unknown fields survive every edit. See
//! fabric-channel/CONTRACT.md#config-updates and fabric-channel/CONTRACT.md#bft-consenters.

mod compute;
mod difference;
mod draft;
pub mod edit;
mod leaf;
mod message;
mod outcome;
mod signed_update;
#[cfg(test)]
mod tests;

pub use compute::{NoDifference, UpdateSets, compute_update};
pub use difference::{Content, Difference, differences};
pub use draft::UpdateDraft;
pub use outcome::{Outcome, OutcomeFlaw};
pub use signed_update::{SignedUpdate, SignedUpdateError};
