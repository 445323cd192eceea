//! Counts with relaxed atomic operations. That is enough for metrics, which order no other memory access.

use std::sync::atomic::{AtomicU64, Ordering};

pub(super) fn add_one(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

pub(super) fn load(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}
