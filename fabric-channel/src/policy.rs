//! Policies: which sets of signers a channel accepts for an action.
//!
//! `tree` compiles all policies of a configuration, `evaluation` evaluates one over its `principal`s, and `shortfall`
//! explains a failure. `further_signers` says whether more signers could satisfy the policy. `block_validation` is the
//! policy for block signatures. `builder` writes policy messages.

pub(crate) mod block_validation;
pub(crate) mod builder;
pub(crate) mod evaluation;
mod further_signers;
pub(crate) mod principal;
pub(crate) mod shortfall;
pub(crate) mod tree;
