//! The process-wide cache of signature checks on certificates and revocation lists.
//!
//! The channels of one node share their organisations, and each of their configurations checks the same few
//! certificates again.

use std::sync::LazyLock;

use aws_lc_rs::digest::{Context, SHA256};
use quick_cache::sync::Cache;

use crate::keys::hashed;
use crate::limits::KNOWN_SIGNATURES_MAX;

/// Whether a key has signed a certificate or revocation list, from the cache or else by calling `verify`. `key` and
/// `signed` are digests that identify the two, and `verify` must depend on nothing else.
pub(crate) fn verdict(key: &[u8], signed: &[u8], verify: impl FnOnce() -> bool) -> bool {
    let mut context = Context::new(&SHA256);
    context.update(&(key.len() as u64).to_be_bytes());
    for part in [key, signed] {
        hashed::count(part);
        context.update(part);
    }
    let mut digest = [0; 32];
    digest.copy_from_slice(context.finish().as_ref());
    KNOWN.get(&digest).unwrap_or_else(|| {
        let verdict = verify();
        KNOWN.insert(digest, verdict);
        verdict
    })
}

static KNOWN: LazyLock<Cache<[u8; 32], bool>> = LazyLock::new(|| Cache::new(KNOWN_SIGNATURES_MAX));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_is_asked_for_once_and_belongs_to_its_parts() {
        assert!(verdict(b"this test", b"a", || true));
        assert!(verdict(b"this test", b"a", || false), "remembered");
        assert!(!verdict(b"this testa", b"", || false), "the same bytes, divided in another way");
    }
}
