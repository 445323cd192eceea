//! Policies: which sets of signers a channel accepts for an action.
//!
//! `tree` compiles all policies of a configuration, `evaluation` evaluates one over its `principal`s, and `shortfall`
//! explains a failure. `prospect` says whether further signers could satisfy the policy. `block_validation` is the
//! policy for block signatures. `builder` writes policy messages.

pub(crate) mod block_validation;
pub(crate) mod builder;
pub(crate) mod evaluation;
pub(crate) mod principal;
mod prospect;
pub(crate) mod shortfall;
pub(crate) mod tree;
