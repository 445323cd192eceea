//! Runs the nodes of a world. Their state is in `crate::node`.

mod blocks;
mod checkpoints;
mod executor;
mod ledger;
pub(crate) mod lifecycle;
mod perform;
mod recovery;
pub(crate) mod sending;
