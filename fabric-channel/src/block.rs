//! Verification of blocks under a configuration.
//!
//! `verifier` verifies a block as a peer does; `well_formed` checks its data. `join_block` checks a block that a
//! channel is joined with. `policy_fit` compares the BlockValidation policy with the protocol's quorums.

pub mod join_block;
pub(crate) mod policy_fit;
pub(crate) mod reject;
pub(crate) mod verifier;
pub(crate) mod well_formed;
