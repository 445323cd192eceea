//! Verification of Ed25519 signatures, with precomputed tables for the clients that sign often.
//!
//! Members' signatures are always verified by the library aws-lc-rs ([`verify_by_library`]): quorums rest on them, and
//! tolerating `f` faulty nodes does not help against a bug that all nodes share.
//!
//! The verdict is that of the library (aws-lc-rs), with or without a table: replicas must agree on every signature,
//! also with those of releases that have no tables. To limit the harm of a bug, the library verifies again whatever a
//! table refuses, and one in [`ACCEPTANCES_PER_CHECK`] of what it accepts. The first disagreement disables all tables.
//!
//! Large tables take up to 20 MiB for 64 keys, and small ones 128 MiB for 2,048 more. An admitted client that invents
//! keys can keep all of them occupied, so that later keys are verified without a table. If it drops each key once that
//! has a table, its signatures cost about a fifth more than without tables.
//!
//! With a table a verification takes about 15 µs instead of 37. The points are those of `crrl`, which adds two in 158
//! ns where `curve25519-dalek` takes 244.

mod multiples;
mod prepared_key;
mod tables;
#[cfg(test)]
mod tests;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, LazyLock};

use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use mod_smart::Signature;
use quick_cache::sync::Cache;

use self::prepared_key::PreparedKey;
use self::tables::Tables;

/// Verifies a client's Ed25519 signature, with a precomputed table if this key signs often.
pub(super) fn verify_client(key: &[u8; 32], message: &[u8], signature: &Signature) -> bool {
    VERIFIER.verify(key, message, signature)
}

/// Makes AWS-LC verify every further Ed25519 signature in this process, without the precomputed tables for frequent
/// keys. Cannot be undone.
pub fn switch_tables_off() {
    VERIFIER.is_off.store(true, Relaxed);
}

/// How many client keys have a precomputed verification table in this process. For tests.
#[must_use]
pub fn table_count() -> usize {
    VERIFIER.keys.small.len() + VERIFIER.keys.large.len()
}

static VERIFIER: LazyLock<Verifier> = LazyLock::new(Verifier::default);

/// The verifier of clients' signatures, with its precomputed tables. All groups of a process share one.
#[derive(Default)]
struct Verifier {
    keys: FrequentKeys,
    acceptances: AtomicU32,
    /// Whether the precomputed tables are disabled: by [`switch_tables_off`], or because a table's verdict differed
    /// from that of AWS-LC.
    is_off: AtomicBool,
}

impl Verifier {
    fn verify(&self, key: &[u8; 32], message: &[u8], signature: &Signature) -> bool {
        if self.is_off.load(Relaxed) {
            return verify_by_library(key, message, signature);
        }
        let by_table = self.keys.verify(key, message, signature);
        if by_table == Some(true) && !self.acceptances.fetch_add(1, Relaxed).is_multiple_of(ACCEPTANCES_PER_CHECK) {
            return true;
        }
        let is_good = verify_by_library(key, message, signature);
        if by_table.is_none() && is_good {
            self.keys.count(key);
        }
        if by_table == Some(!is_good) && !self.is_off.swap(true, Relaxed) {
            tracing::error!(
                "a signature was judged wrongly by the tables for frequent keys: the library's verdict counted, and no \
                 tables are used for Ed25519 any more. Report this, and test the memory of this machine"
            );
        }
        is_good
    }
}

pub(super) fn verify_by_library(key: &[u8; 32], message: &[u8], signature: &Signature) -> bool {
    UnparsedPublicKey::new(&ED25519, key).verify(message, &signature.0).is_ok()
}

/// Decides which client keys get a precomputed verification table. A key gets a small table after a few valid
/// signatures, and a large, faster one if it goes on signing.
struct FrequentKeys {
    large: Tables<LARGE_BITS>,
    small: Tables<SMALL_BITS>,
    /// For each key, how many of its valid signatures were verified without a large table. The cache evicts new entries
    /// first (S3-FIFO).
    counts: Cache<[u8; 32], Arc<AtomicU32>>,
    verifications: AtomicU64,
}

impl Default for FrequentKeys {
    fn default() -> Self {
        Self {
            large: Tables::new(LARGE_TABLES_MAX),
            small: Tables::new(SMALL_TABLES_MAX),
            counts: Cache::new(COUNTED_KEYS_MAX),
            verifications: AtomicU64::new(0),
        }
    }
}

impl FrequentKeys {
    /// Verifies a signature with the key's precomputed table. `None` if the key has no table.
    fn verify(&self, key: &[u8; 32], message: &[u8], signature: &Signature) -> Option<bool> {
        let now = self.verifications.fetch_add(1, Relaxed);
        if let Some(prepared) = self.large.get(key, now) {
            return Some(prepared.verify(message, signature));
        }
        let is_good = self.small.get(key, now)?.verify(message, signature);
        if is_good {
            self.count(key);
        }
        Some(is_good)
    }

    fn count(&self, key: &[u8; 32]) {
        let Some(count) = self.counts.get(key) else {
            return self.counts.insert(*key, Arc::new(AtomicU32::new(1)));
        };
        // `fetch_add` gives each count to exactly one thread, so only one thread builds the key's table when the count
        // reaches a threshold.
        let (count, now) = (count.fetch_add(1, Relaxed).wrapping_add(1), self.verifications.load(Relaxed));
        if count.is_multiple_of(SIGNATURES_BEFORE_LARGE_TABLE) && self.large.offer(key, now, || PreparedKey::new(key)) {
            self.small.remove(key);
        } else if count.is_multiple_of(SIGNATURES_BEFORE_SMALL_TABLE) && self.small.get(key, now).is_none() {
            self.small.offer(key, now, || PreparedKey::new(key));
        }
    }
}

/// The bits of a scalar that one look-up in a large table covers. A large table takes 296 KiB, and a small one 64 KiB.
const LARGE_BITS: usize = 7;
const SMALL_BITS: usize = 4;
const LARGE_TABLES_MAX: usize = 64;
const SMALL_TABLES_MAX: usize = 2048;
/// The most client keys whose signatures are counted to find the frequent ones. Each takes about 100 bytes.
const COUNTED_KEYS_MAX: usize = 4096;
/// After how many valid signatures a client key gets a large precomputed table. Building one costs as much as a dozen
/// verifications without a table, and building a small one as much as three.
const SIGNATURES_BEFORE_LARGE_TABLE: u32 = 128;
const SIGNATURES_BEFORE_SMALL_TABLE: u32 = 16;
const ACCEPTANCES_PER_CHECK: u32 = 256;
