//! What the checkpoints of the members tell when they differ, and which copy fills a storage that is behind one.

pub mod aim;
pub mod camps;
pub mod dissent;
