//! Detects members whose states differ, at and between checkpoints, and chooses the copy that fills a lagging storage.

pub mod aim;
pub mod camps;
pub mod dissent;
pub mod trail;
