//! Injected faults of disks or nodes.

mod disks;
pub mod lies;
pub mod misleading;
pub mod proxy;
mod small_disk;
