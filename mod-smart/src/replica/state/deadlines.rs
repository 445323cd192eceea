//! The overdue requests that a replica has announced, and since when the leader has had to order them.

use crate::id::{Digest, InstanceId, RequestId, Time};

/// The overdue requests that this replica has announced to the others (its *offer*), with the leader's deadline for
/// ordering them. One offer is open at a time.
#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    /// The overdue requests that this replica has announced to the others and that may still be unordered. They stay
    /// announced across leader changes.
    pub(crate) offer: Vec<(RequestId, Digest)>,
    /// The total size of the overdue requests that this replica has announced. The leader may have to fetch them all,
    /// and gets more time for that.
    pub(crate) bytes: usize,
    /// Whether enough acknowledged requests to fill an instance were overdue when this replica last announced its
    /// overdue requests.
    pub(crate) had_backlog: bool,
    /// The overdue requests that this replica could not announce, and when, because it may announce requests of only a
    /// few clients in a period (`shares.rs`). Each was the next request of its client. So a correct leader that these
    /// clients reach orders them all in one round over its clients.
    pub(crate) left_out: (Vec<Digest>, Time),
    pub(crate) owed: Option<Owed>,
    /// When this replica was last due to announce its overdue requests to the others.
    pub(crate) offered: Option<Time>,
    /// The time from which a request's waiting counts against the current leader.
    pub(crate) counts_from: Time,
}

/// The current leader's obligation to order the overdue requests that this replica has announced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Owed {
    pub(crate) since: Time,
    /// The last instance that the group had delivered when this replica announced the overdue requests to the current
    /// leader.
    pub(crate) delivered: InstanceId,
    /// Set if this replica lagged when the leader's time ran out: the instance that the others had delivered then. The
    /// request for a leader change waits until that instance is delivered here, because the overdue requests may be in
    /// those decisions. Set only once, because a leader can cause ever new lags.
    pub(crate) deferred_until: Option<InstanceId>,
}

impl Deadlines {
    /// Gives the leader a full timeout again. Called when the replica starts, enters a regency or begins to vote.
    pub(crate) fn restart(&mut self, now: Time) {
        (self.owed, self.counts_from) = (None, now);
        self.left_out.0.clear();
    }

    /// Since when the leader has been obliged to order the overdue requests that this replica has announced.
    pub(crate) fn owed_since(&self) -> Option<Time> {
        self.owed.map(|owed| owed.since)
    }
}
