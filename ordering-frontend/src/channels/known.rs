//! The envelopes that this process has recently found permitted, so that a copy needs no hash, signature or policy.
//!
//! A gateway sends each envelope to every orderer, so a member gets it twice: from the client, and in the leader's
//! request. Either may come first. A copy is found by the end of its signature, and compared byte for byte. A verdict
//! holds only under the configuration that it was reached in, and a miss costs time and nothing else.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use frontend_client::dispatch::EnvelopeDigest;

/// A cache of bounded size that forgets its oldest entries. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct KnownEnvelopes(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    is_enabled: AtomicBool,
    entries: Mutex<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    by_end: HashMap<u64, Known>,
    /// With the memory that each is charged.
    oldest_first: VecDeque<(u64, usize)>,
    bytes: usize,
}

/// An ordinary envelope in canonical form that has passed all filters but that of expiry.
#[derive(Clone, Debug)]
pub struct Known {
    envelope: Bytes,
    digest: EnvelopeDigest,
    config: Weak<ChannelConfig>,
}

impl Known {
    /// `config` permits the envelope with this digest.
    #[must_use]
    pub fn new(envelope: Bytes, digest: EnvelopeDigest, config: &Arc<ChannelConfig>) -> Self {
        Self { envelope, digest, config: Arc::downgrade(config) }
    }

    /// Its digest, if the verdict was reached under this very configuration.
    #[must_use]
    pub fn under(&self, config: &Arc<ChannelConfig>) -> Option<EnvelopeDigest> {
        std::ptr::eq(self.config.as_ptr(), Arc::as_ptr(config)).then_some(self.digest)
    }
}

impl KnownEnvelopes {
    /// The process is a member. A standalone frontend gets no copies, and needs no digests.
    pub(crate) fn enable(&self) {
        self.0.is_enabled.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_enabled.load(Ordering::Relaxed)
    }

    /// What is known of exactly these bytes.
    #[must_use]
    pub fn find(&self, envelope: &[u8]) -> Option<Known> {
        let end = end_of(envelope).filter(|_| self.is_enabled())?;
        let known = self.entries().by_end.get(&end).cloned();
        known.filter(|known| known.envelope == envelope)
    }

    /// Adds envelopes that together keep `bytes` of memory alive, unless that is much.
    pub fn keep(&self, envelopes: Vec<Known>, bytes: usize) {
        if envelopes.is_empty() || bytes > KNOWN_BYTES_MAX / 4 {
            return;
        }
        let (entries, last) = (&mut *self.entries(), envelopes.len() - 1);
        for (at, known) in envelopes.into_iter().enumerate() {
            // Their memory is free only when the last of them has gone.
            let (end, charge) =
                (end_of(&known.envelope).unwrap_or(0), ENTRY_BYTES + if at == last { bytes } else { 0 });
            entries.by_end.insert(end, known);
            entries.oldest_first.push_back((end, charge));
            entries.bytes += charge;
        }
        while entries.bytes > KNOWN_BYTES_MAX
            && let Some((end, charge)) = entries.oldest_first.pop_front()
        {
            entries.by_end.remove(&end);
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

/// 3,500 transactions of usual size, more than lie between two copies.
const KNOWN_BYTES_MAX: usize = 16 << 20;

/// An entry in both tables, which are up to half empty.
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
    fn a_small_envelope_is_charged_the_request_that_it_keeps_alive() {
        let (known, config) = (enabled(), config());
        for number in 0..5 {
            known.keep(vec![Known::new(vec![number; 8].into(), [0; 32], &config)], KNOWN_BYTES_MAX / 4);
        }
        assert_eq!([0, 1, 2, 3, 4].map(|number| known.find(&[number; 8]).is_some()), [false, false, true, true, true]);
    }
}
