//! A bounded set of Ed25519 keys with precomputed verification tables.
//!
//! Only a key that has stopped signing loses its table. So when more keys sign than there is space for, the rest go
//! without, and no time is spent on tables that are evicted before they have saved their cost.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, PoisonError, RwLock};

use super::prepared_key::PreparedKey;

/// A bounded map from public keys to their precomputed tables. Its clock, the parameter `now`, counts verifications.
pub(super) struct Tables<const BITS: usize> {
    entries: RwLock<HashMap<[u8; 32], Entry<BITS>>>,
    keys_max: usize,
}

struct Entry<const BITS: usize> {
    prepared: Arc<PreparedKey<BITS>>,
    used_at: AtomicU64,
}

impl<const BITS: usize> Tables<BITS> {
    pub(super) fn new(keys_max: usize) -> Self {
        Self { entries: RwLock::default(), keys_max }
    }

    pub(super) fn get(&self, key: &[u8; 32], now: u64) -> Option<Arc<PreparedKey<BITS>>> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let entry = entries.get(key)?;
        entry.used_at.store(now, Relaxed);
        Some(Arc::clone(&entry.prepared))
    }

    /// Drops the tables of keys that have stopped signing, and builds one for `key` with `prepare` if there is space.
    /// Returns whether it has added that table.
    pub(super) fn offer(&self, key: &[u8; 32], now: u64, prepare: impl FnOnce() -> Option<PreparedKey<BITS>>) -> bool {
        let write = || self.entries.write().unwrap_or_else(PoisonError::into_inner);
        write().retain(|_, entry| now < *entry.used_at.get_mut() + IDLE_VERIFICATIONS_MAX);
        let Some(prepared) = (self.len() < self.keys_max).then(prepare).flatten() else { return false };
        let mut entries = write();
        let has_capacity = entries.len() < self.keys_max;
        if has_capacity {
            entries.insert(*key, Entry { prepared: Arc::new(prepared), used_at: AtomicU64::new(now) });
        }
        has_capacity
    }

    pub(super) fn remove(&self, key: &[u8; 32]) {
        self.entries.write().unwrap_or_else(PoisonError::into_inner).remove(key);
    }

    pub(super) fn len(&self) -> usize {
        self.entries.read().unwrap_or_else(PoisonError::into_inner).len()
    }
}

/// A key loses its precomputed table once this many signatures of other keys were verified since its last one.
pub(super) const IDLE_VERIFICATIONS_MAX: u64 = 32 << 10;
