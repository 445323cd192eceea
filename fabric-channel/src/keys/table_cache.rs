//! The process-wide cache of precomputed tables for frequently used keys.
//!
//! A table costs time and memory, so a key gets one only after [`SIGNATURES_BEFORE_TABLE`] signatures, and the number
//! of tables is bounded whatever the number of channels. The cache evicts new entries first (S3-FIFO), so frequent
//! signers stay. A table affects only speed, never a verdict.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, LazyLock};

use quick_cache::sync::Cache;

use crate::keys::cross_check::TABLES;
use crate::keys::prepared_key::{KeyOctets, PreparedKey, has_lanes};
use crate::limits::PREPARED_KEYS_MAX;

/// A P-256 key that gets a table once it is used often.
pub(crate) struct FrequentKey {
    octets: KeyOctets,
    /// Signatures that were verified without a table.
    without_table: AtomicU32,
}

impl FrequentKey {
    /// `octets` must be an uncompressed point on the curve.
    pub(crate) const fn new(octets: KeyOctets) -> Self {
        Self { octets, without_table: AtomicU32::new(0) }
    }

    /// The table to verify the next signature with, if the key has one by now.
    pub(crate) fn prepared(&self) -> Option<Arc<PreparedKey>> {
        if !TABLES.allows_tables() {
            return None;
        }
        if let Some(prepared) = PREPARED.get(&self.octets) {
            return Some(prepared);
        }
        let count = self.without_table.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
        // Each count is seen by one thread, so one makes the table. A key that lost its table must reach the count
        // again.
        if !count.is_multiple_of(SIGNATURES_BEFORE_TABLE) {
            return None;
        }
        let prepare = if IS_PORTABLE.load(Ordering::Relaxed) { PreparedKey::portable } else { PreparedKey::new };
        let prepared = Arc::new(prepare(&self.octets));
        PREPARED.insert(self.octets, prepared.clone());
        Some(prepared)
    }
}

/// How the entries of P-256 tables are added. The verdicts are the same; time and memory are not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arithmetic {
    /// On every processor.
    Portable,
    /// With AVX-512 IFMA. A process uses it wherever it can.
    Lanes,
}

impl Arithmetic {
    /// Drops all tables of the process and makes later ones for this arithmetic, so that a test can run each. False if
    /// the processor lacks it.
    #[must_use]
    pub fn select(self) -> bool {
        IS_PORTABLE.store(self == Self::Portable, Ordering::Relaxed);
        PREPARED.clear();
        self == Self::Portable || has_lanes()
    }
}

/// How many P-256 tables this process holds, for tests.
#[must_use]
pub fn table_count() -> usize {
    PREPARED.len()
}

static IS_PORTABLE: AtomicBool = AtomicBool::new(false);

static PREPARED: LazyLock<Cache<KeyOctets, Arc<PreparedKey>>> = LazyLock::new(|| Cache::new(PREPARED_KEYS_MAX));

/// A table costs as much as it saves in about 20 signatures. With this threshold a key that never signs again wastes
/// little, and a key whose table is always evicted costs at most 1.5 times as much as without tables.
const SIGNATURES_BEFORE_TABLE: u32 = 32;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _};

    use super::*;

    #[test]
    fn a_key_gets_its_table_after_many_signatures_and_shares_it_with_its_equals() {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).unwrap();
        let octets: KeyOctets = pair.public_key().as_ref().try_into().unwrap();
        let (key, equal) = (FrequentKey::new(octets), FrequentKey::new(octets));
        for _ in 1..SIGNATURES_BEFORE_TABLE {
            assert!(key.prepared().is_none());
        }
        assert!(equal.prepared().is_none());
        let prepared = key.prepared().unwrap();
        assert!(Arc::ptr_eq(&prepared, &key.prepared().unwrap()));
        assert!(Arc::ptr_eq(&prepared, &equal.prepared().unwrap()));
    }
}
