//! Counts the bytes of envelopes and blocks that this process hashes, for measurements. No decision depends on it.

use std::sync::atomic::{AtomicU64, Ordering};

/// Adds `bytes` to the count of hashed bytes.
pub fn count(bytes: usize) {
    HASHED.fetch_add(bytes as u64, Ordering::Relaxed);
}

/// How many bytes this process has hashed so far.
#[must_use]
pub fn bytes() -> u64 {
    HASHED.load(Ordering::Relaxed)
}

static HASHED: AtomicU64 = AtomicU64::new(0);
