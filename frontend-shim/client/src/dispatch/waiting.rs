//! The envelopes that wait for another frontend's request to order them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use super::envelope::{EnvelopeDigest, Source};

/// The waiting envelopes, indexed by digest and by age. The owner of this table must bound their total size.
#[derive(Debug)]
pub(super) struct WaitingEnvelopes<E> {
    by_digest: BTreeMap<EnvelopeDigest, Waiting<E>>,
    /// The digests with their arrival times, oldest first. Any entry but the first may be stale: its envelope may have
    /// left, or have left and come again.
    by_age: VecDeque<(EnvelopeDigest, Instant)>,
    /// How many entries were appended to `by_age` since the last [`Self::take_new`].
    new: usize,
}

/// One envelope, with the copies of it that came to this frontend.
#[derive(Debug)]
pub(super) struct Waiting<E> {
    pub(super) envelope: E,
    copies: Vec<E>,
    pub(super) source: Source,
    pub(super) reason: Reason,
    pub(super) since: Instant,
    /// The previous waiting envelope of the same client connection and channel, which must be submitted first.
    previous: Option<EnvelopeDigest>,
    /// Whether a request of the leader has already named this envelope by digest instead of carrying it. That is
    /// allowed only once.
    is_referred_to: bool,
}

/// Why a frontend lets an envelope wait instead of submitting it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// The client has probably sent the envelope to the leader too.
    Expected,
    /// The envelope is forwarded to the leader.
    Forwarded,
    /// A copy of the envelope is already on its way to being ordered.
    InFlight,
}

impl<E> Waiting<E> {
    pub(super) const fn new(
        envelope: E,
        source: Source,
        previous: Option<EnvelopeDigest>,
        reason: Reason,
        since: Instant,
    ) -> Self {
        Self { envelope, copies: Vec::new(), source, reason, since, previous, is_referred_to: false }
    }

    pub(super) fn into_envelopes(self) -> impl Iterator<Item = E> {
        std::iter::once(self.envelope).chain(self.copies)
    }
}

impl<E> WaitingEnvelopes<E> {
    pub(super) const fn new() -> Self {
        Self { by_digest: BTreeMap::new(), by_age: VecDeque::new(), new: 0 }
    }

    pub(super) fn insert(&mut self, digest: EnvelopeDigest, waiting: Waiting<E>) {
        match self.by_digest.entry(digest) {
            Entry::Occupied(known) => known.into_mut().copies.push(waiting.envelope),
            Entry::Vacant(place) => {
                self.by_age.push_back((digest, waiting.since));
                self.new = self.by_age.len().min(self.new + 1);
                place.insert(waiting);
            }
        }
    }

    pub(super) fn get(&self, digest: &EnvelopeDigest) -> Option<&Waiting<E>> {
        self.by_digest.get(digest)
    }

    /// Returns the envelope that the leader's request names by digest. Does so at most once, so that short references
    /// cannot make a node copy the envelope again and again.
    pub(super) fn refer_to(&mut self, digest: &EnvelopeDigest) -> Option<&E> {
        let waiting = self.by_digest.get_mut(digest)?;
        (!std::mem::replace(&mut waiting.is_referred_to, true)).then_some(&waiting.envelope)
    }

    pub(super) fn oldest(&self) -> Option<(EnvelopeDigest, &Waiting<E>)> {
        let (digest, _) = self.by_age.front()?;
        Some((*digest, self.by_digest.get(digest)?))
    }

    /// The digests of the envelopes that `is_wanted` accepts, oldest first.
    pub(super) fn by_age(&self, is_wanted: impl Fn(&Waiting<E>) -> bool) -> Vec<EnvelopeDigest> {
        let digests = self.by_age.iter().map(|(digest, _)| *digest);
        digests.filter(|digest| self.get(digest).is_some_and(&is_wanted)).collect()
    }

    /// The digests of the envelopes that have come since the last call and that `is_wanted` accepts, oldest first.
    pub(super) fn take_new(&mut self, is_wanted: impl Fn(&EnvelopeDigest, &Waiting<E>) -> bool) -> Vec<EnvelopeDigest> {
        let first = self.by_age.len().saturating_sub(std::mem::take(&mut self.new));
        let digests = self.by_age.range(first..).map(|(digest, _)| *digest);
        digests.filter(|digest| self.get(digest).is_some_and(|waiting| is_wanted(digest, waiting))).collect()
    }

    pub(super) fn count_all_as_new(&mut self) {
        self.new = self.by_age.len();
    }

    pub(super) fn remove(&mut self, digest: &EnvelopeDigest) -> Option<Waiting<E>> {
        let waiting = self.by_digest.remove(digest)?;
        while let Some((oldest, since)) = self.by_age.front()
            && self.by_digest.get(oldest).is_none_or(|waiting| waiting.since != *since)
        {
            self.by_age.pop_front();
        }
        Some(waiting)
    }

    /// Removes this envelope and those that the same client connection sent before it on the channel. Returns them
    /// oldest first.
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

#[cfg(test)]
#[allow(clippy::disallowed_methods)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn an_envelope_that_comes_again_does_not_hide_an_older_one() {
        let (mut waiting, start) = (WaitingEnvelopes::new(), Instant::now());
        let at = |second| Waiting::new((), Source(0), None, Reason::Expected, start + Duration::from_secs(second));
        (0..3).for_each(|number| waiting.insert([number; 32], at(number.into())));
        waiting.remove(&[1; 32]);
        waiting.insert([1; 32], at(9));
        waiting.remove(&[0; 32]);
        assert_eq!(waiting.oldest().map(|(digest, _)| digest), Some([2; 32]));
        assert_eq!((waiting.refer_to(&[1; 32]).copied(), waiting.refer_to(&[1; 32])), (Some(()), None));
    }
}
