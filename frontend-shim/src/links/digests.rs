//! A cache of the digests of the envelopes in recent consensus requests, so that each envelope is hashed only once. The
//! frontend or its node fills it, whichever hashes first. The node reads it when it executes the ordered request.
//!
//! An entry is keyed by its request's digest and depends only on that request, so a miss costs time and nothing else.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use blockcutter::Command;
use fabric_proto::Envelope;
use frontend_client::dispatch::EnvelopeDigest;
use mod_smart::Digest;

/// The cache of envelope digests by request. It is bounded in bytes, and evicts its oldest entries. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct RequestDigests(Arc<Mutex<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    by_request: HashMap<Digest, Arc<[EnvelopeDigest]>>,
    oldest_first: VecDeque<Digest>,
    bytes: usize,
}

impl RequestDigests {
    /// The digests of a request's ordinary envelopes, in their order.
    #[must_use]
    pub fn get(&self, request: &Digest) -> Option<Arc<[EnvelopeDigest]>> {
        self.entries().by_request.get(request).cloned()
    }

    /// The digests of the ordinary envelopes of the request with these commands. If they are not cached, takes each
    /// digest from `known` by position, and hashes the envelopes that have none there.
    #[must_use]
    pub fn of(&self, request: Digest, commands: &[Command], known: &[Option<EnvelopeDigest>]) -> Arc<[EnvelopeDigest]> {
        self.get(&request).unwrap_or_else(|| {
            let envelopes = commands.iter().flat_map(Command::ordinary_envelopes).enumerate();
            let digest =
                |at: usize, bytes| known.get(at).copied().flatten().unwrap_or_else(|| Envelope::digest_of(bytes));
            let digests = envelopes.map(|(at, envelope)| digest(at, envelope)).collect();
            self.insert(request, &digests);
            digests
        })
    }

    pub(crate) fn insert(&self, request: Digest, digests: &Arc<[EnvelopeDigest]>) {
        let entries = &mut *self.entries();
        if digests.is_empty() || entries.by_request.insert(request, Arc::clone(digests)).is_some() {
            return;
        }
        entries.oldest_first.push_back(request);
        entries.bytes += weight(digests);
        while entries.bytes > REQUEST_DIGESTS_BYTES_MAX
            && let Some(oldest) = entries.oldest_first.pop_front()
        {
            entries.bytes -= entries.by_request.remove(&oldest).map_or(0, |digests| weight(&digests));
        }
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The memory of one cache entry. Its key is stored twice, in tables that may be half empty.
const fn weight(digests: &[EnvelopeDigest]) -> usize {
    size_of_val(digests) + 6 * size_of::<Digest>()
}

/// The size of the cache in bytes. It holds the digests of more envelopes than a group has in flight.
const REQUEST_DIGESTS_BYTES_MAX: usize = 2 << 20;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use bytes::Bytes;
    use fabric_proto::ChannelId;

    use super::*;

    fn command(envelopes: &[&'static str]) -> Command {
        let envelopes = envelopes.iter().map(|text| Bytes::from_static(text.as_bytes())).collect();
        Command::Envelopes { channel: ChannelId::new("c").unwrap(), sequence: 0, envelopes }
    }

    #[test]
    fn only_envelopes_without_a_digest_are_hashed_and_only_once() {
        let (cache, request) = (RequestDigests::default(), Digest([1; 32]));
        let digests = cache.of(request, &[command(&["a"]), command(&["b", "c"])], &[None, Some([7; 32])]);
        assert_eq!(*digests, [Envelope::digest_of(b"a"), [7; 32], Envelope::digest_of(b"c")]);
        assert!(Arc::ptr_eq(&digests, &cache.of(request, &[], &[])));
    }

    #[test]
    fn the_oldest_requests_are_forgotten() {
        let (cache, quarter) = (RequestDigests::default(), vec![[0; 32]; REQUEST_DIGESTS_BYTES_MAX / 32 / 4].into());
        [1, 2, 2, 3, 4].into_iter().for_each(|number| cache.insert(Digest([number; 32]), &quarter));
        assert_eq!([1, 2, 3, 4].map(|number| cache.get(&Digest([number; 32])).is_some()), [false, true, true, true]);
    }
}
