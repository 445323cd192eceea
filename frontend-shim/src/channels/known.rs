//! A cache of recently validated envelopes, so that a copy needs no hashing, signature check or policy evaluation.
//!
//! A gateway sends each envelope to every orderer, so a consenter gets it twice: from the client, and in the consensus
//! request of the leader's frontend. Either may come first. A copy is found by the end of its signature, and compared
//! byte for byte. An entry is valid only under the configuration that admitted the envelope, and a miss costs time and
//! nothing else.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use frontend_client::dispatch::EnvelopeDigest;

/// The cache of validated envelopes. It is bounded in bytes, and evicts its oldest entries. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct KnownEnvelopes(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    is_enabled: AtomicBool,
    entries: Mutex<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    /// The cached envelopes, keyed by their last eight bytes. Each comes with the serial number of its newest entry in
    /// the eviction queue, `oldest_first`. A key that is added again has several entries there.
    by_last_bytes: HashMap<u64, (u64, Known)>,
    /// The eviction queue: the keys of the cache in the order of insertion, each with the bytes of memory that it is
    /// charged.
    oldest_first: VecDeque<(u64, usize)>,
    /// How many entries have been evicted, which is also the serial number of the oldest remaining one.
    forgotten: u64,
    bytes: usize,
}

/// A cached envelope: ordinary, in canonical form, and past all filters. Only its creator's expiry must be checked
/// again.
#[derive(Clone, Debug)]
pub struct Known {
    envelope: Bytes,
    digest: EnvelopeDigest,
    config: Weak<ChannelConfig>,
}

impl Known {
    /// Makes the cache entry for an envelope that has passed all filters under `config`.
    #[must_use]
    pub fn new(envelope: Bytes, digest: EnvelopeDigest, config: &Arc<ChannelConfig>) -> Self {
        Self { envelope, digest, config: Arc::downgrade(config) }
    }

    /// The envelope's digest, if it was validated under this very configuration.
    #[must_use]
    pub fn under(&self, config: &Arc<ChannelConfig>) -> Option<EnvelopeDigest> {
        std::ptr::eq(self.config.as_ptr(), Arc::as_ptr(config)).then_some(self.digest)
    }
}

impl KnownEnvelopes {
    /// Turns the cache on, in a process that is a consenter. A standalone frontend leaves it off, because it gets no
    /// second copy of an envelope from the leader, and needs no digests.
    pub fn enable(&self) {
        self.0.is_enabled.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_enabled.load(Ordering::Relaxed)
    }

    /// The cache entry for an envelope with exactly these bytes. `None` if there is none, or the cache is off.
    #[must_use]
    pub fn find(&self, envelope: &[u8]) -> Option<Known> {
        let end = end_of(envelope).filter(|_| self.is_enabled())?;
        let known = self.entries().by_last_bytes.get(&end).map(|(_, known)| known.clone());
        known.filter(|known| known.envelope == envelope)
    }

    /// Caches envelopes that are slices of one buffer of `bytes` bytes, which stays in memory as long as they do. If
    /// they fill less than half of the buffer, they are copied out, so that requests full of duplicates do not empty
    /// the cache. Nothing is added if it would take more than a quarter of the cache.
    pub fn keep(&self, mut envelopes: Vec<Known>, bytes: usize) {
        let own_bytes: usize = envelopes.iter().map(|known| known.envelope.len()).sum();
        let is_small_part = own_bytes < bytes / 2;
        let bytes = if is_small_part { own_bytes } else { bytes };
        if envelopes.is_empty() || bytes > KNOWN_BYTES_MAX / 4 {
            return;
        }
        if is_small_part {
            for known in &mut envelopes {
                known.envelope = Bytes::copy_from_slice(&known.envelope);
            }
        }
        let (entries, last) = (&mut *self.entries(), envelopes.len() - 1);
        for (at, known) in envelopes.into_iter().enumerate() {
            // Charge the shared buffer's size to the last of its envelopes, because the buffer is freed only when that
            // envelope is evicted.
            let (end, charge) =
                (end_of(&known.envelope).unwrap_or(0), ENTRY_BYTES + if at == last { bytes } else { 0 });
            let number = entries.forgotten + entries.oldest_first.len() as u64;
            entries.by_last_bytes.insert(end, (number, known));
            entries.oldest_first.push_back((end, charge));
            entries.bytes += charge;
        }
        while entries.bytes > KNOWN_BYTES_MAX
            && let Some((end, charge)) = entries.oldest_first.pop_front()
        {
            if entries.by_last_bytes.get(&end).is_some_and(|(number, _)| *number == entries.forgotten) {
                entries.by_last_bytes.remove(&end);
            }
            entries.forgotten += 1;
            entries.bytes -= charge;
        }
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.0.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn end_of(envelope: &[u8]) -> Option<u64> {
    envelope.last_chunk().copied().map(u64::from_le_bytes)
}

/// The size of the cache in bytes. It holds 3,500 transactions of usual size, which is more than arrive between the
/// client's and the leader's copy of one envelope.
const KNOWN_BYTES_MAX: usize = 16 << 20;

/// The memory that the cache needs for one entry besides the envelope. It allows for a hash map and a queue that are
/// half empty.
const ENTRY_BYTES: usize = 256;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::common::Block;
    use prost::Message as _;

    use super::*;

    fn config() -> Arc<ChannelConfig> {
        let genesis = include_bytes!("../../../fabric-channel/tests/data/bft/genesis.block");
        Arc::new(ChannelConfig::from_block(&Block::decode(&genesis[..]).unwrap()).unwrap())
    }

    fn enabled() -> KnownEnvelopes {
        let known = KnownEnvelopes::default();
        known.enable();
        known
    }

    #[test]
    fn a_verdict_holds_only_for_the_same_bytes_under_the_same_configuration() {
        let (known, [first, second]) = (enabled(), [config(), config()]);
        known.keep(vec![Known::new("payload, signature".into(), [7; 32], &first)], 18);
        assert!(known.find(b"another, signature").is_none());
        let found = known.find(b"payload, signature").unwrap();
        assert_eq!((found.under(&first), found.under(&second)), (Some([7; 32]), None));
    }

    #[test]
    fn an_envelope_that_is_half_of_its_request_is_charged_all_that_it_keeps_alive() {
        let (known, config) = (enabled(), config());
        let envelopes = [0, 1, 2, 3, 4].map(|number| Bytes::from(vec![number; KNOWN_BYTES_MAX / 8]));
        for envelope in &envelopes {
            known.keep(vec![Known::new(envelope.clone(), [0; 32], &config)], KNOWN_BYTES_MAX / 4);
        }
        assert_eq!(envelopes.map(|envelope| known.find(&envelope).is_some()), [false, false, true, true, true]);
    }

    #[test]
    fn a_small_part_of_a_request_neither_keeps_it_alive_nor_is_charged_for_it() {
        let (known, config) = (enabled(), config());
        for number in 0..5 {
            let request = Bytes::from(vec![number; KNOWN_BYTES_MAX / 4]);
            known.keep(vec![Known::new(request.slice(..8), [0; 32], &config)], request.len());
            assert!(request.is_unique());
        }
        assert!((0..5).all(|number| known.find(&[number; 8]).is_some()));
    }

    #[test]
    fn an_envelope_that_was_kept_twice_stays_as_long_as_its_later_entry() {
        let (known, config) = (enabled(), config());
        let keep = |number: u8, bytes: usize| {
            known.keep(vec![Known::new(vec![number; bytes].into(), [0; 32], &config)], bytes);
        };
        keep(0, 8);
        keep(1, KNOWN_BYTES_MAX / 4);
        keep(0, 8);
        (2..5).for_each(|number| keep(number, KNOWN_BYTES_MAX / 4));
        assert!(known.find(&[0; 8]).is_some());
        keep(5, KNOWN_BYTES_MAX / 4);
        assert!(known.find(&[0; 8]).is_none());
    }
}
