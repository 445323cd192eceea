//! Injected faults of disks or nodes.

mod damage;
mod disaster;
mod disks;
pub mod lies;
pub mod misleading;
pub mod operators;
pub mod proxy;
mod small_disk;
