//! Counts the bytes that this crate hashes to check signatures and certificates.
//!
//! Tests use this count to bound the work that an input causes, without a clock. No verdict depends on it. Each thread
//! has its own count, so that tests can run side by side.

use std::cell::Cell;

use aws_lc_rs::digest::{Digest, SHA256, digest};

/// The bytes that this thread has hashed so far.
#[must_use]
pub fn hashed_bytes() -> u64 {
    HASHED.get()
}

/// Adds the length of `bytes` to this thread's and this process's counts of hashed bytes.
pub(crate) fn count(bytes: &[u8]) {
    fabric_proto::hashed::count(bytes.len());
    HASHED.set(HASHED.get().wrapping_add(bytes.len() as u64));
}

/// SHA-256 of `bytes`, which are added to the counts of hashed bytes.
pub(crate) fn sha256(bytes: &[u8]) -> Digest {
    count(bytes);
    digest(&SHA256, bytes)
}

thread_local! {
    static HASHED: Cell<u64> = const { Cell::new(0) };
}
