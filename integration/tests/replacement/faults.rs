//! Injected faults of disks or nodes.

mod damage;
mod disaster;
mod disks;
mod folders;
mod gathering;
mod hung_files;
pub mod lies;
pub mod misleading;
pub mod operators;
pub mod proxy;
mod pruned;
mod silence;
pub mod small_disk;
