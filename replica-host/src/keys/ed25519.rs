//! Verification of Ed25519 signatures, with precomputed tables for the keys that sign often.
//!
//! The verdict is that of the library (aws-lc-rs), with or without a table: replicas must agree on every signature,
//! also with those of releases that have no tables. To limit the harm of a bug, the library verifies again whatever a
//! table refuses, and one in [`ACCEPTANCES_PER_CHECK`] of what it accepts. The first disagreement disables all tables.

mod multiples;
mod prepared_key;
#[cfg(test)]
mod tests;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, LazyLock};

use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use mod_smart::Signature;
use quick_cache::sync::Cache;

use self::prepared_key::PreparedKey;

/// Whose key it is. Anyone can invent frontends, so they do not compete with members for tables.
#[derive(Clone, Copy, Debug)]
pub(super) enum Owner {
    Member,
    Frontend,
}

/// Did this key sign these bytes?
pub(super) fn verify(owner: Owner, key: &[u8; 32], message: &[u8], signature: &Signature) -> bool {
    static VERIFIER: LazyLock<Verifier> = LazyLock::new(Verifier::default);
    VERIFIER.verify(owner, key, message, signature)
}

/// The tables of a process, for all its groups.
#[derive(Default)]
struct Verifier {
    members: FrequentKeys,
    frontends: FrequentKeys,
    acceptances: AtomicU32,
    has_disagreed: AtomicBool,
}

impl Verifier {
    fn verify(&self, owner: Owner, key: &[u8; 32], message: &[u8], signature: &Signature) -> bool {
        if self.has_disagreed.load(Relaxed) {
            return verify_by_library(key, message, signature);
        }
        let keys = match owner {
            Owner::Member => &self.members,
            Owner::Frontend => &self.frontends,
        };
        let by_table = keys.prepared.get(key).map(|prepared| prepared.verify(message, signature));
        if by_table == Some(true) && !self.acceptances.fetch_add(1, Relaxed).is_multiple_of(ACCEPTANCES_PER_CHECK) {
            return true;
        }
        let is_good = verify_by_library(key, message, signature);
        if by_table.is_none() && is_good {
            keys.count(key);
        }
        if by_table == Some(!is_good) && !self.has_disagreed.swap(true, Relaxed) {
            tracing::error!(
                "a signature was judged wrongly by the tables for frequent keys: the library's verdict counted, and no \
                 tables are used for Ed25519 any more. Report this, and test the memory of this machine"
            );
        }
        is_good
    }
}

fn verify_by_library(key: &[u8; 32], message: &[u8], signature: &Signature) -> bool {
    UnparsedPublicKey::new(&ED25519, key).verify(message, &signature.0).is_ok()
}

/// Decides which keys have a table. Both caches evict new entries first (S3-FIFO), so frequent signers stay.
struct FrequentKeys {
    prepared: Cache<[u8; 32], Arc<PreparedKey>>,
    /// Valid signatures that were verified without a table.
    counts: Cache<[u8; 32], Arc<AtomicU32>>,
}

impl FrequentKeys {
    fn count(&self, key: &[u8; 32]) {
        let Some(count) = self.counts.get(key) else {
            return self.counts.insert(*key, Arc::new(AtomicU32::new(1)));
        };
        // Each count is seen by one thread, so one makes the table. A key that lost it must reach the count again.
        if count.fetch_add(1, Relaxed).wrapping_add(1).is_multiple_of(SIGNATURES_BEFORE_TABLE)
            && let Some(prepared) = PreparedKey::new(key)
        {
            self.prepared.insert(*key, Arc::new(prepared));
        }
    }
}

impl Default for FrequentKeys {
    fn default() -> Self {
        Self { prepared: Cache::new(PREPARED_KEYS_MAX), counts: Cache::new(COUNTED_KEYS_MAX) }
    }
}

/// Tables for each kind of owner, 296 KiB each. A member has one vote key for all groups that pin the same key.
const PREPARED_KEYS_MAX: usize = 64;
/// Counts for each kind of owner, about 100 bytes each.
const COUNTED_KEYS_MAX: usize = 4096;
/// A table costs as much as a dozen verifications, so a key that always loses its table costs a tenth more than
/// without.
const SIGNATURES_BEFORE_TABLE: u32 = 128;
const ACCEPTANCES_PER_CHECK: u32 = 256;
