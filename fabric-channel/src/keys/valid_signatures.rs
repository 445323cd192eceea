//! The process-wide cache of valid signatures, so that the copies of an envelope cost one verification together.
//!
//! An entry is a collision-resistant digest of everything that the verdict depends on, so neither a hit nor an eviction
//! changes a verdict. Wrong signatures take no space. The cache is set-associative, and first in, first out within a
//! set: of a million entries, about five are evicted before 8,000 newer ones have come. `quick_cache` would evict the
//! newest entries first, and those are the ones whose copies are in flight.
//!
//! Copies of an envelope reach a process by several paths. One cache at the level of signatures serves them all,
//! without coordination between the paths.

#![allow(clippy::disallowed_types, reason = "threads share the cache, and no verdict depends on it")]

use std::sync::{Mutex, MutexGuard, PoisonError};

use aws_lc_rs::digest::{Digest, SHA256, digest};

use crate::limits::VALID_SIGNATURES_MAX;

/// A digest that identifies a key, a message and a signature together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fingerprint([u8; 32]);

/// What found a signature valid, in ascending order of trust.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum VerifiedBy {
    /// This crate's own P-256 code with precomputed tables, whose verdict counts only for the admission of envelopes.
    Tables = 1,
    /// This process has made the signature itself. That counts for the admission of envelopes and for block signatures.
    Signer,
    /// AWS-LC, whose verdict counts everywhere.
    Library,
}

impl Fingerprint {
    /// Hashes a key, a message and a signature into one cache key. `key` is the digest of a `SubjectPublicKeyInfo`,
    /// which includes the algorithm. Both digests have 32 octets.
    pub(crate) fn new(key: &Digest, message: &Digest, signature: &[u8]) -> Self {
        let mut octets = [0; 32];
        octets.copy_from_slice(digest(&SHA256, &[key.as_ref(), message.as_ref(), signature].concat()).as_ref());
        Self(octets)
    }

    fn tag(&self) -> u16 {
        u16::from_le_bytes([self.0[2], self.0[3]])
    }
}

/// A set-associative cache of [`VALID_SIGNATURES_MAX`] valid signatures, with a lock for each set.
pub(crate) struct ValidSignatures([Mutex<Set>; SETS]);

impl ValidSignatures {
    const fn new() -> Self {
        Self([const { Mutex::new(Set::EMPTY) }; SETS])
    }

    /// True if `least` or a more trusted source has found this signature valid.
    pub(crate) fn contains(&self, fingerprint: &Fingerprint, least: VerifiedBy) -> bool {
        let set = self.set(fingerprint);
        set.way(fingerprint).is_some_and(|way| set.verified_by[way] >= Some(least))
    }

    pub(crate) fn insert(&self, fingerprint: &Fingerprint, verified_by: VerifiedBy) {
        let mut set = self.set(fingerprint);
        if let Some(way) = set.way(fingerprint) {
            set.verified_by[way] = set.verified_by[way].max(Some(verified_by));
            return;
        }
        let way = usize::from(set.oldest);
        (set.tags[way], set.verified_by[way], set.fingerprints[way]) =
            (fingerprint.tag(), Some(verified_by), *fingerprint);
        set.oldest = ((way + 1) % WAYS) as u8;
    }

    fn set(&self, fingerprint: &Fingerprint) -> MutexGuard<'_, Set> {
        let index = usize::from(u16::from_le_bytes([fingerprint.0[0], fingerprint.0[1]])) % SETS;
        self.0[index].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One set of the set-associative cache. The small fields come first, next to the lock, so that a miss does not load
/// the full fingerprints.
#[repr(C)]
struct Set {
    tags: [u16; WAYS],
    /// For each slot (way) of the set, what has found its signature valid. `None` in a slot that was never used.
    verified_by: [Option<VerifiedBy>; WAYS],
    oldest: u8,
    fingerprints: [Fingerprint; WAYS],
}

impl Set {
    const EMPTY: Self =
        Self { tags: [0; WAYS], verified_by: [None; WAYS], oldest: 0, fingerprints: [Fingerprint([0; 32]); WAYS] };

    fn way(&self, fingerprint: &Fingerprint) -> Option<usize> {
        (0..WAYS).find(|&way| self.tags[way] == fingerprint.tag() && self.fingerprints[way] == *fingerprint)
    }
}

pub(crate) static VALID: ValidSignatures = ValidSignatures::new();

const WAYS: usize = 16;
const SETS: usize = VALID_SIGNATURES_MAX / WAYS;

#[cfg(test)]
mod tests {
    use super::*;

    fn fingerprint(number: u32) -> Fingerprint {
        Fingerprint::new(&digest(&SHA256, b"key"), &digest(&SHA256, b"message"), &number.to_be_bytes())
    }

    #[test]
    fn an_entry_survives_the_next_eight_thousand_and_not_for_ever() {
        static CACHE: ValidSignatures = ValidSignatures::new();
        let all: Vec<Fingerprint> = (0..100_000).map(fingerprint).collect();
        let mut lost = 0;
        for (at, new) in all.iter().enumerate() {
            assert!(!CACHE.contains(new, VerifiedBy::Tables));
            CACHE.insert(new, VerifiedBy::Library);
            lost += usize::from(!CACHE.contains(&all[at.saturating_sub(8000)], VerifiedBy::Library));
        }
        assert!(lost <= 3, "{lost}");
        assert_eq!(all.iter().filter(|one| CACHE.contains(one, VerifiedBy::Tables)).count(), VALID_SIGNATURES_MAX);
    }

    #[test]
    fn only_the_whole_fingerprint_and_a_sufficient_witness_count() {
        static CACHE: ValidSignatures = ValidSignatures::new();
        assert!(!CACHE.contains(&Fingerprint([0; 32]), VerifiedBy::Tables), "an unused way");
        let (one, mut similar) = (fingerprint(0), fingerprint(0));
        similar.0[31] ^= 1;
        CACHE.insert(&one, VerifiedBy::Tables);
        assert!(CACHE.contains(&one, VerifiedBy::Tables) && !CACHE.contains(&similar, VerifiedBy::Tables));
        assert!(!CACHE.contains(&one, VerifiedBy::Library));
        CACHE.insert(&one, VerifiedBy::Library);
        CACHE.insert(&one, VerifiedBy::Tables);
        assert!(CACHE.contains(&one, VerifiedBy::Library));
    }
}
