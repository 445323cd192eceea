//! Keeps the bodies of pending requests in the journal across truncations.

use super::Pending;
use crate::id::Digest;
use crate::request::Request;
use crate::seal::Sealed;

impl Pending {
    /// Counts a new `Record::Mark`, at which the journal can later be truncated. Returns the requests to journal again
    /// so that they survive truncation: the pending ones whose newest record precedes the previous mark, and all other
    /// kept bodies.
    pub(crate) fn mark(&mut self) -> Vec<Sealed<Request>> {
        let previous = self.marks;
        self.marks += 1;
        let old = self.bodies.values_mut().filter(|waiting| waiting.marks < previous);
        old.map(|waiting| {
            waiting.marks = previous + 1;
            waiting.request.clone()
        })
        .chain(self.ordered.all().chain(self.implausible.values()).chain(self.promised.values()).cloned())
        .collect()
    }

    /// Counts a `Record::Mark`, a place where the journal can be truncated, during the replay of the journal.
    pub(crate) const fn marked(&mut self) {
        self.marks += 1;
    }

    /// Replays the journal record of a request. The record does not say whether the request was acknowledged, so it
    /// counts as acknowledged.
    pub(crate) fn renew(&mut self, digest: Digest) {
        if let Some(waiting) = self.bodies.get_mut(&digest) {
            waiting.marks = self.marks;
        }
        self.note_promise(digest, None);
    }

    /// Ends the replay of the journal. The recovered requests may stay even if they exceed the pool's configured size.
    pub(crate) fn begin(&mut self) {
        self.recovered_bytes = self.bytes + self.orphan_bytes;
    }
}
