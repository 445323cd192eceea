//! Detects members whose states differ, at and between checkpoints. Also chooses which version of a service's on-disk
//! storage a lagging member copies from the others.

pub mod copy_version;
pub mod dissent;
pub mod footprints;
pub mod snapshot_groups;
