//! The envelopes that wait for another frontend's request to order them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use super::{EnvelopeDigest, Source};

/// The envelopes by digest and by age. Their owner bounds their bytes.
#[derive(Debug)]
pub(super) struct WaitingEnvelopes<E> {
    by_digest: BTreeMap<EnvelopeDigest, Waiting<E>>,
    /// Oldest first. Any but the first may have left.
    by_age: VecDeque<EnvelopeDigest>,
}

/// One envelope, with the copies of it that came to this frontend.
#[derive(Debug)]
pub(super) struct Waiting<E> {
    pub(super) envelope: E,
    copies: Vec<E>,
    pub(super) source: Source,
    pub(super) reason: Reason,
    pub(super) since: Instant,
    /// The envelope of the same source that waited before it.
    previous: Option<EnvelopeDigest>,
}

/// Why an envelope is not submitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// Its client has probably sent it to the leader too.
    Expected,
    /// It is forwarded to the leader.
    Forwarded,
    /// A copy is under way.
    UnderWay,
}

impl<E> Waiting<E> {
    pub(super) const fn new(
        envelope: E,
        (source, previous): (Source, Option<EnvelopeDigest>),
        reason: Reason,
        since: Instant,
    ) -> Self {
        Self { envelope, copies: Vec::new(), source, reason, since, previous }
    }

    pub(super) fn into_envelopes(self) -> impl Iterator<Item = E> {
        std::iter::once(self.envelope).chain(self.copies)
    }
}

impl<E> WaitingEnvelopes<E> {
    pub(super) const fn new() -> Self {
        Self { by_digest: BTreeMap::new(), by_age: VecDeque::new() }
    }

    pub(super) fn insert(&mut self, digest: EnvelopeDigest, waiting: Waiting<E>) {
        match self.by_digest.entry(digest) {
            Entry::Occupied(known) => known.into_mut().copies.push(waiting.envelope),
            Entry::Vacant(place) => {
                place.insert(waiting);
                self.by_age.push_back(digest);
            }
        }
    }

    pub(super) fn get(&self, digest: &EnvelopeDigest) -> Option<&Waiting<E>> {
        self.by_digest.get(digest)
    }

    pub(super) fn oldest(&self) -> Option<(EnvelopeDigest, &Waiting<E>)> {
        let digest = self.by_age.front()?;
        Some((*digest, self.by_digest.get(digest)?))
    }

    pub(super) fn remove(&mut self, digest: &EnvelopeDigest) -> Option<Waiting<E>> {
        let waiting = self.by_digest.remove(digest)?;
        while self.by_age.front().is_some_and(|oldest| !self.by_digest.contains_key(oldest)) {
            self.by_age.pop_front();
        }
        Some(waiting)
    }

    /// Removes this envelope and those that its source sent before it. Returns them oldest first.
    pub(super) fn remove_up_to(&mut self, last: Option<EnvelopeDigest>) -> Vec<(EnvelopeDigest, Waiting<E>)> {
        let (mut removed, mut next) = (Vec::new(), last);
        while let Some((digest, waiting)) = next.and_then(|digest| Some((digest, self.remove(&digest)?))) {
            next = waiting.previous;
            removed.push((digest, waiting));
        }
        removed.reverse();
        removed
    }
}
