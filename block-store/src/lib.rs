//! The chains of Fabric channels at a node or a frontend.
//!
//! The [`ledger`] stores blocks over the trait [`replica_host::disk::Disk`], so the simulator runs it too.
//! [`certificate`] says which signatures make a block final, [`consenter_history`] which [`group`] ordered it, and
//! [`fetch`] how one node asks another for the blocks that it lacks.
#![forbid(unsafe_code)]

pub mod body;
pub mod certificate;
pub mod consenter_history;
pub mod evidence;
pub mod fabric_ledger;
pub mod fetch;
pub mod group;
pub mod ledger;
pub mod limits;
pub mod locking;
pub mod tentative_blocks;
pub mod verified_chain;
