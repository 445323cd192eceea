//! The names of frontends that one member may use.
//!
//! A name costs nothing. Once the table of clients is full, a new name evicts the client that was least recently active, and
//! the use of known names decides which that is. So every name is charged to whoever has brought its request, and a leader
//! answers for those that no client has submitted. A correct member passes on fewer than a leader takes from it, and a
//! correct leader orders fewer than its followers allow (docs/internals/liveness.md#shares).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Replica;
use super::dropped::{DropReason, drop_if};
use super::pending::{Candidate, Entrance, Lane, Selection};
use crate::id::{Client, Digest, InstanceId, ReplicaId, RequestId, Time};
use crate::quorum::View;
use crate::request::Request;
use crate::seal::Sealed;
use crate::sessions::Sessions;

/// What the members have used of their shares.
#[derive(Debug, Default)]
pub(super) struct Shares {
    /// What this replica has offered of its own clients.
    offered: Names,
    /// What it has offered from each other lane.
    passed_on: BTreeMap<Lane, Names>,
    /// What it has proposed from each of those lanes.
    proposed: BTreeMap<Lane, Names>,
    /// What the leader has had ordered on its own.
    ordered: Names,
    /// Whether that was too much, and no STOP has followed yet.
    pub(super) has_leader_exceeded: bool,
}

/// The names that were used in the current period.
#[derive(Debug, Default)]
struct Names {
    until: Time,
    used: BTreeSet<Client>,
}

impl Shares {
    pub(super) fn entered(&mut self) {
        (self.ordered, self.has_leader_exceeded) = (Names::default(), false);
    }
}

impl Names {
    /// Uses a name, unless that makes more than `most`. The period is longer in a group with more faulty members.
    fn take(&mut self, name: Client, most: usize, now: Time, view: &View) -> bool {
        if now >= self.until {
            *self = Self { until: now.after(Duration::from_secs(view.f().max(1) as u64)), used: BTreeSet::new() };
        }
        self.used.contains(&name) || self.used.len() < most && self.used.insert(name)
    }
}

impl Replica {
    /// Charges a body that no batch needs to the member that has sent it.
    pub(super) fn charge(&self, member: ReplicaId, body: &Sealed<Request>) -> Result<Entrance, DropReason> {
        let name = body.value().id.client;
        let is_too_many = self.pending.names_with(member, name) > names_per_member(&self.view);
        drop_if(self.sessions.is_charged(name) && is_too_many, DropReason::RateLimited)?;
        Ok(if self.pending.has_offered(member, body) { Entrance::Offered(member) } else { Entrance::Brought(member) })
    }

    /// Charges the leader with the names in its batch whose requests no client has submitted here.
    pub(super) fn charge_leader(&mut self, now: Time, batch: &[Sealed<Request>]) {
        // A period may span two of the leader's, which has a lane for each member and one more.
        let most = (self.view.clients_max() / 4).max(2 * names_per_member(&self.view) * (self.view.n() + 1));
        for request in batch {
            let name = request.value().id.client;
            if self.sessions.is_charged(name) && !self.pending.is_promised(request.digest()) {
                self.shares.has_leader_exceeded |= !self.shares.ordered.take(name, most, now, &self.view);
            }
        }
    }

    /// The batch for this instance, without the requests that are `proposed` already. `later` are the sessions after the
    /// earlier open instances, if there are any.
    pub(super) fn select_batch(
        &mut self,
        now: Time,
        id: InstanceId,
        proposed: &[Digest],
        later: Option<&Sessions>,
    ) -> Vec<Digest> {
        let (view, sessions) = (&self.view, later.unwrap_or(&self.sessions));
        let admits = |Candidate { lane, name, promised_since }| {
            promised_since.is_some()
                || !sessions.is_charged(name)
                || self.shares.proposed.entry(lane).or_default().take(name, names_per_member(view), now, view)
        };
        // The members take turns, so each offer is ordered within `n` instances, whatever else waits.
        let first = ReplicaId((id.0 % view.n() as u64) as u16);
        self.pending.trim_offers(&self.sessions);
        self.pending.next_batch(Selection::new(sessions, &self.limits, view.n()), proposed, first, admits)
    }

    /// The next offer of this replica, and its bytes. In a period it has the names of a few clients that have waited too
    /// long, and one name from each other lane.
    pub(super) fn select_offer(&mut self, now: Time) -> (Vec<(RequestId, Digest)>, usize) {
        let (view, timeout, shares) = (&self.view, self.timeout(), &mut self.shares);
        let admits = |Candidate { lane, name, promised_since }| match promised_since.filter(|_| lane.is_promised()) {
            _ if !self.sessions.is_charged(name) => true,
            Some(since) => now >= since.after(timeout) && shares.offered.take(name, OWN_NAMES_MAX, now, view),
            None => shares.passed_on.entry(lane).or_default().take(name, 1, now, view),
        };
        self.pending.trim_offers(&self.sessions);
        self.pending.next_offer(Selection::new(&self.sessions, &self.limits, view.n()), admits)
    }
}

/// Twice what a correct member offers in a period, because the periods of two replicas begin at different times.
fn names_per_member(view: &View) -> usize {
    2 * (OWN_NAMES_MAX + view.n())
}

/// Most names of its own clients that a replica offers in a period.
const OWN_NAMES_MAX: usize = 4;
