//! A cache of validated identities, keyed by their serialised bytes. In the instance that all channels of a process
//! share, the key also includes a digest of the MSP's definition.
//!
//! An identity depends only on these bytes and the MSPs, so neither a hit nor an eviction changes a verdict. Only valid
//! identities are cached: certificates that no authority of the channel has issued take no space. One valid certificate
//! still has unboundedly many serialisations, so entries and bytes are bounded. The cache evicts new entries first
//! (S3-FIFO), so frequent signers stay.
//!
//! The hasher has a random seed, against keys chosen to collide. The seed affects only the order of eviction.
//!
//! `quick_cache` is shared by threads, is bounded in bytes, and without its default features reads no clock.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};

use crate::limits::{KNOWN_IDENTITIES_BYTES_MAX, KNOWN_IDENTITIES_MAX, KNOWN_IDENTITY_BYTES_MAX};
use crate::msp::identity::Identity;

/// A bounded cache of identities, shared by its clones and by threads.
#[derive(Clone)]
pub(crate) struct KnownIdentities(Option<Arc<Cache<Bytes, Identity, MemoryWeighter>>>);

/// Weighs an entry by its memory, but at least `ENTRY_BYTES_MIN`, so that the bound on bytes also bounds the number of
/// entries.
#[derive(Debug, Clone, Copy)]
struct MemoryWeighter;

impl KnownIdentities {
    /// The identity that these bytes name, if it is known.
    pub(crate) fn get(&self, serialised: &[u8]) -> Option<Identity> {
        self.0.as_ref()?.get(serialised)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |cache| cache.len())
    }

    /// Caches an identity under its serialised bytes, unless it is invalid or those exceed `KNOWN_IDENTITY_BYTES_MAX`.
    pub(crate) fn keep(&self, serialised: &[u8], identity: &Identity) {
        if let Some(cache) = &self.0
            && serialised.len() <= KNOWN_IDENTITY_BYTES_MAX
            && identity.validity().is_ok()
        {
            // Copy the key, so that it does not keep a large message alive.
            cache.insert(Bytes::copy_from_slice(serialised), identity.clone());
        }
    }
}

impl Default for KnownIdentities {
    fn default() -> Self {
        let options = OptionsBuilder::new()
            .shards(SHARDS)
            .estimated_items_capacity(KNOWN_IDENTITIES_MAX)
            .weight_capacity(KNOWN_IDENTITIES_BYTES_MAX as u64)
            .build();
        // Building the options cannot fail, since both capacities are set. Without a cache everything would only be
        // slower.
        let cache = options.ok().map(|options| {
            Cache::with_options(options, MemoryWeighter, DefaultHashBuilder::default(), DefaultLifecycle::default())
        });
        Self(cache.map(Arc::new))
    }
}

impl Weighter<Bytes, Identity> for MemoryWeighter {
    fn weight(&self, serialised: &Bytes, identity: &Identity) -> u64 {
        (serialised.len() + identity.memory_bytes()).max(ENTRY_BYTES_MIN) as u64
    }
}

impl fmt::Debug for KnownIdentities {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "KnownIdentities({})", self.len())
    }
}

/// Each shard has its own lock, so that threads can verify in parallel.
const SHARDS: usize = 16;
const ENTRY_BYTES_MIN: usize = KNOWN_IDENTITIES_BYTES_MAX / KNOWN_IDENTITIES_MAX;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use fabric_proto::common::Block;
    use prost::Message as _;

    use super::*;
    use crate::config::channel_config::ChannelConfig;

    /// A valid identity of a real channel.
    fn identity() -> Identity {
        let block = Block::decode(&include_bytes!("../../tests/data/bft-chain/0.block")[..]).unwrap();
        let config = ChannelConfig::from_block(&block).unwrap();
        let pem = &config.consenters()[0].identity.as_ref().unwrap().pem;
        config.msps().identity("OrdererMSP", pem).unwrap()
    }

    fn weight(known: &KnownIdentities) -> u64 {
        known.0.as_ref().unwrap().weight()
    }

    #[test]
    fn number_and_bytes_are_bounded_and_who_comes_often_stays() {
        let (known, identity) = (KnownIdentities::default(), identity());
        known.keep(b"often", &identity);
        for form in 0..40_000_u32 {
            assert!(known.get(b"often").is_some(), "forgotten after {form} others");
            let length = if form % 3 == 0 { KNOWN_IDENTITY_BYTES_MAX } else { 900 };
            let mut key = vec![0; length];
            key[..4].copy_from_slice(&form.to_be_bytes());
            known.keep(&key, &identity);
            if form % 1000 == 0 {
                assert!(known.len() <= KNOWN_IDENTITIES_MAX);
                assert!(weight(&known) <= KNOWN_IDENTITIES_BYTES_MAX as u64);
            }
        }
        assert!(known.len() > 1000, "{known:?}");
    }

    #[test]
    fn small_entries_count_for_their_share() {
        let (known, identity) = (KnownIdentities::default(), identity());
        (0..10_000_u32).for_each(|form| known.keep(&form.to_be_bytes(), &identity));
        assert!((2000..=KNOWN_IDENTITIES_MAX).contains(&known.len()), "{known:?}");
    }

    #[test]
    fn what_is_too_long_is_not_kept() {
        let (known, identity) = (KnownIdentities::default(), identity());
        known.keep(&[0; KNOWN_IDENTITY_BYTES_MAX + 1], &identity);
        assert_eq!((known.len(), weight(&known)), (0, 0));
        known.keep(&[0; KNOWN_IDENTITY_BYTES_MAX], &identity);
        assert_eq!(known.get(&[0; KNOWN_IDENTITY_BYTES_MAX]), Some(identity));
    }
}
