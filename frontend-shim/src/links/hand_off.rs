//! Hands a frontend's sealed requests to the node in its own process, which then neither copies nor hashes them.
//!
//! The session between the two carries only a reference, which is an [`Abridged`] request without a body. If the
//! request has been evicted from the bounded queue here when the reference arrives, the node refuses the reference and
//! is sent the bytes.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use frontend_client::limits::{ENVELOPE_OVERHEAD_BYTES, SUBMITTED_BYTES_MAX};
use mod_smart::{Digest, ReplicaId, Request, Sealed};

use crate::links::hint::{Abridged, Hint};

/// The frontend's signed requests that the node in this process has not taken yet. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct HandOff(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    node: OnceLock<ReplicaId>,
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    oldest_first: VecDeque<Sealed<Request>>,
    bytes: usize,
}

impl HandOff {
    /// Names the node in this process. From now on it is sent references to requests instead of their bytes.
    pub(crate) fn open_to(&self, node: ReplicaId) {
        self.0.node.get_or_init(|| node);
    }

    /// If `node` is the node in this process, keeps the request for it and returns the frame that refers to the
    /// request.
    pub(crate) fn put(&self, node: ReplicaId, request: &Sealed<Request>) -> Option<Bytes> {
        self.0.node.get().filter(|ours| **ours == node)?;
        let mut waiting = self.waiting();
        while waiting.bytes + weight(request) > SUBMITTED_BYTES_MAX && waiting.pop().is_some() {}
        waiting.bytes += weight(request);
        waiting.oldest_first.push_back(request.clone());
        Some(Hint::Abridged(Abridged::new(request, Bytes::new())).encode())
    }

    /// Takes the request with this digest. Earlier requests are dropped: references arrive in order, so theirs must
    /// have been lost.
    pub(crate) fn take(&self, digest: Digest) -> Option<Sealed<Request>> {
        let mut waiting = self.waiting();
        let earlier = waiting.oldest_first.iter().position(|request| request.digest() == digest)?;
        std::iter::from_fn(|| waiting.pop()).nth(earlier)
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Waiting {
    fn pop(&mut self) -> Option<Sealed<Request>> {
        self.oldest_first.pop_front().inspect(|request| self.bytes -= weight(request))
    }
}

fn weight(request: &Sealed<Request>) -> usize {
    request.bytes().len() + ENVELOPE_OVERHEAD_BYTES
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::{Client, GroupId, RequestId, Sequence, SessionId};
    use replica_host::keys::frontend::FrontendKey;

    use super::*;

    #[test]
    fn a_node_that_lags_finds_only_the_newest_requests() {
        let (hand_off, key) = (HandOff::default(), FrontendKey::generate().unwrap());
        let requests = [1, 2, 3, 4].map(|sequence| {
            let id =
                RequestId { client: Client::Frontend(key.id()), session: SessionId(1), sequence: Sequence(sequence) };
            Request { id, body: vec![0; SUBMITTED_BYTES_MAX / 4].into() }.seal(GroupId([1; 32]), &key)
        });
        hand_off.open_to(ReplicaId(2));
        assert_eq!(hand_off.put(ReplicaId(1), &requests[0]), None);
        assert!(requests.iter().all(|request| hand_off.put(ReplicaId(2), request).unwrap().len() < 300));
        let found = [0, 2, 1, 3].map(|at| hand_off.take(requests[at].digest()).is_some_and(|it| it == requests[at]));
        assert_eq!((found, hand_off.waiting().bytes), ([false, true, false, true], 0));
    }
}
