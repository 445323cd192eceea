//! The process-wide caches of precomputed tables, which speed up verifying the signatures of clients' P-256 keys.
//!
//! There are two sizes of table, each with a fixed budget of memory, whatever the number of channels. A key gets a
//! narrow one first, and a wide one if it signs often. Until a budget has been spent once, tables are made early. After
//! that a table displaces another, so a key must sign until its table has paid for itself. The caches evict new entries
//! first (S3-FIFO), so frequent signers stay. A table affects only speed, never a verdict.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use quick_cache::sync::Cache;

use crate::keys::cross_check::TABLES;
use crate::keys::prepared_key::{KeyOctets, NARROW_TABLE_BYTES, PreparedKey, has_lanes};
use crate::limits::{NARROW_TABLES_BYTES_MAX, PREPARED_KEYS_MAX};

/// A P-256 key with a count of its signatures, which decides when the key gets a precomputed table.
pub(crate) struct FrequentKey {
    octets: KeyOctets,
    /// The number of this key's signatures that were verified while it had no wide (large and fast) precomputed table.
    signatures: AtomicU32,
}

impl FrequentKey {
    /// `octets` must be an uncompressed point on the curve.
    pub(crate) const fn new(octets: KeyOctets) -> Self {
        Self { octets, signatures: AtomicU32::new(0) }
    }

    /// The precomputed table with which to verify this key's next signature. Counts the signature, and builds a table
    /// if the key is due for one.
    pub(crate) fn prepared(&self) -> Option<Arc<PreparedKey>> {
        if TABLES.allows_tables() { self.prepared_in(&TIERS) } else { None }
    }

    fn prepared_in(&self, Tiers { narrow, wide }: &Tiers) -> Option<Arc<PreparedKey>> {
        if let Some(prepared) = wide.tables.get(&self.octets) {
            return Some(prepared);
        }
        // `fetch_add` gives each count to only one thread, so that few threads build the same table at once.
        let count = self.signatures.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
        if wide.admits(count) {
            let prepare = if IS_PORTABLE.load(Ordering::Relaxed) { PreparedKey::portable } else { PreparedKey::new };
            let prepared = wide.keep(self.octets, prepare(&self.octets));
            narrow.tables.remove(&self.octets);
            return Some(prepared);
        }
        let make = || narrow.admits(count).then(|| narrow.keep(self.octets, PreparedKey::narrow(&self.octets)));
        narrow.tables.get(&self.octets).or_else(make)
    }
}

struct Tiers {
    narrow: Tier,
    wide: Tier,
}

impl Tiers {
    /// Creates the caches for `narrow` small and `wide` large tables. Building a narrow table costs as much as it saves
    /// in about 10 signatures, and a wide one in 200 more. Once a cache has filled, a key gets a table only at every
    /// 32nd or 1,024th signature. So a key whose table is always evicted costs at most a fifth more than without
    /// tables.
    fn new(narrow: usize, wide: usize) -> Self {
        Self { narrow: Tier::new(narrow, 1, 32), wide: Tier::new(wide, 32, 1024) }
    }
}

/// The cache of precomputed tables of one size, with the rule for when a key gets one.
struct Tier {
    tables: Cache<KeyOctets, Arc<PreparedKey>>,
    /// How many more tables may be built after only `early` signatures. It starts at the cache's capacity.
    unspent: AtomicUsize,
    /// While `unspent` lasts, a key without a table gets one at each multiple of this many signatures.
    early: u32,
    /// Once `unspent` is used up, a key without a table gets one at each multiple of this many signatures.
    every: u32,
}

impl Tier {
    fn new(capacity: usize, early: u32, every: u32) -> Self {
        Self { tables: Cache::new(capacity), unspent: AtomicUsize::new(capacity), early, every }
    }

    /// Whether a key that has no table of this size gets one at its `count`-th signature.
    fn admits(&self, count: u32) -> bool {
        let spend = || self.unspent.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        count.is_multiple_of(self.every) || (count.is_multiple_of(self.early) && spend().is_ok())
    }

    fn keep(&self, octets: KeyOctets, prepared: PreparedKey) -> Arc<PreparedKey> {
        let prepared = Arc::new(prepared);
        self.tables.insert(octets, Arc::clone(&prepared));
        prepared
    }
}

/// The instructions with which P-256 verification adds precomputed points. The verdicts are the same; time and memory
/// are not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arithmetic {
    /// Works on every processor.
    Portable,
    /// Uses AVX-512 IFMA. A process chooses this wherever the processor has it.
    Lanes,
}

impl Arithmetic {
    /// For tests: drops all precomputed tables of the process, and makes later wide tables use this arithmetic. False
    /// if the processor lacks it.
    #[must_use]
    pub fn select(self) -> bool {
        IS_PORTABLE.store(self == Self::Portable, Ordering::Relaxed);
        TIERS.narrow.tables.clear();
        TIERS.wide.tables.clear();
        self == Self::Portable || has_lanes()
    }
}

/// How many P-256 tables this process holds, for tests.
#[must_use]
pub fn table_count() -> usize {
    TIERS.narrow.tables.len() + TIERS.wide.tables.len()
}

static IS_PORTABLE: AtomicBool = AtomicBool::new(false);

static TIERS: LazyLock<Tiers> =
    LazyLock::new(|| Tiers::new(NARROW_TABLES_BYTES_MAX / NARROW_TABLE_BYTES, PREPARED_KEYS_MAX));

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _};

    use super::*;

    fn key() -> FrequentKey {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).unwrap();
        FrequentKey::new(pair.public_key().as_ref().try_into().unwrap())
    }

    /// Signs until the key has a table of this tier, and returns its number of signatures so far.
    fn signatures_until(key: &FrequentKey, tiers: &Tiers, tier: &Tier) -> u32 {
        while tier.tables.peek(&key.octets).is_none() {
            key.prepared_in(tiers);
        }
        key.signatures.load(Ordering::Relaxed)
    }

    #[test]
    fn a_key_has_one_table_from_its_first_signature_and_shares_it_with_its_equals() {
        let (tiers, key) = (Tiers::new(8, 8), key());
        let equal = FrequentKey::new(key.octets);
        let narrow = key.prepared_in(&tiers).unwrap();
        assert!(Arc::ptr_eq(&narrow, &equal.prepared_in(&tiers).unwrap()));
        assert_eq!(signatures_until(&key, &tiers, &tiers.wide), 32);
        let wide = equal.prepared_in(&tiers).unwrap();
        assert!(!Arc::ptr_eq(&narrow, &wide) && Arc::ptr_eq(&wide, &key.prepared_in(&tiers).unwrap()));
        assert_eq!((tiers.narrow.tables.len(), tiers.wide.tables.len()), (0, 1));
    }

    #[test]
    fn once_the_budgets_are_spent_a_table_must_be_earned() {
        let tiers = Tiers::new(4, 4);
        for _ in 0..4 {
            signatures_until(&key(), &tiers, &tiers.wide);
        }
        assert!((0..20).all(|_| key().prepared_in(&tiers).is_none()));
        let late = key();
        assert_eq!(signatures_until(&late, &tiers, &tiers.narrow), 32);
        assert_eq!(signatures_until(&late, &tiers, &tiers.wide), 1024);
        assert_eq!(tiers.wide.tables.len(), 4);
    }
}
