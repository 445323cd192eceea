//! How members find that their states differ, at checkpoints and between them, and which copy fills a storage that is
//! behind one.

pub mod aim;
pub mod camps;
pub mod dissent;
pub mod trail;
