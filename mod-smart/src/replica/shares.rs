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
use crate::limits::Limits;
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
    /// If that was too much: until when the leader is blamed for sessions that end.
    blamed_until: Time,
}

/// The names that were used in the current period.
#[derive(Debug, Default)]
struct Names {
    until: Time,
    used: BTreeSet<Client>,
}

/// An offer as it is selected.
pub(super) struct Offer {
    pub(super) requests: Vec<(RequestId, Digest)>,
    pub(super) bytes: usize,
    /// The next request of each client that has waited too long and whose name is beyond the share.
    pub(super) left_out: Vec<Digest>,
}

impl Shares {
    pub(super) fn entered(&mut self) {
        (self.ordered, self.blamed_until) = (Names::default(), Time(0));
    }

    /// Whether a session that has ended is the leader's doing. Many names alone show nothing: their clients may not have
    /// reached this replica yet.
    pub(super) fn blames_leader(&self, now: Time) -> bool {
        now < self.blamed_until
    }
}

impl Names {
    /// Uses a name, unless that makes more than `most`.
    fn take(&mut self, name: Client, most: usize, now: Time, view: &View) -> bool {
        if now >= self.until {
            *self = Self { until: now.after(period(view)), used: BTreeSet::new() };
        }
        self.used.contains(&name) || self.used.len() < most && self.used.insert(name)
    }
}

impl Replica {
    /// Charges a body that no batch needs to the member that has sent it.
    pub(super) fn charge(&self, member: ReplicaId, body: &Sealed<Request>) -> Result<Entrance, DropReason> {
        let name = body.value().id.client;
        let is_too_many = self.pending.names_with(member, name) > names_per_member(&self.view);
        drop_if(is_charged(name, &self.sessions, &self.view) && is_too_many, DropReason::RateLimited)?;
        Ok(if self.pending.has_offered(member, body) { Entrance::Offered(member) } else { Entrance::Brought(member) })
    }

    /// Charges the leader with the names in its batch whose requests no client has submitted here.
    pub(super) fn charge_leader(&mut self, now: Time, batch: &[Sealed<Request>]) {
        // A period may span two of the leader's, which has a lane for each member and one more.
        let most = (self.view.clients_max() / 4).max(2 * names_per_member(&self.view) * (self.view.n() + 1));
        for request in batch {
            let name = request.value().id.client;
            let is_leaders =
                is_charged(name, &self.sessions, &self.view) && !self.pending.is_promised(request.digest());
            if is_leaders && !self.shares.ordered.take(name, most, now, &self.view) {
                self.shares.blamed_until = now.after(2 * period(&self.view));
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
        let batch_bytes_max = self.limits.batch_bytes_max.saturating_mul(self.batch_growth());
        let limits = Limits { batch_bytes_max, ..self.limits.clone() };
        let (view, sessions) = (&self.view, later.unwrap_or(&self.sessions));
        let admits = |Candidate { lane, name, promised_since, .. }| {
            promised_since.is_some()
                || !is_charged(name, sessions, view)
                || self.shares.proposed.entry(lane).or_default().take(name, names_per_member(view), now, view)
        };
        // The members take turns, so each offer is ordered within `n` instances, whatever else waits.
        let first = ReplicaId((id.0 % view.n() as u64) as u16);
        self.pending.trim_offers(&self.sessions);
        self.pending.next_batch(Selection::new(sessions, &limits, view.n()), proposed, first, admits)
    }

    /// The next offer of this replica. In a period it has the names of a few clients that have waited too long, and one name
    /// from each other lane.
    pub(super) fn select_offer(&mut self, now: Time) -> Offer {
        let (view, timeout, shares, mut left_out) = (&self.view, self.timeout(), &mut self.shares, Vec::new());
        // A correct leader may take long to come to these.
        let crowded = self.pending.crowded();
        let admits = |Candidate { lane, name, digest, promised_since }| match promised_since {
            _ if !is_charged(name, &self.sessions, view) => true,
            _ if !lane.is_promised() => shares.passed_on.entry(lane).or_default().take(name, 1, now, view),
            Some(since) if now >= since.after(timeout) => {
                let has_turn = shares.offered.take(name, OWN_NAMES_MAX, now, view);
                left_out.extend((!has_turn && !crowded.contains_key(&lane)).then_some(digest));
                has_turn
            }
            _ => false,
        };
        self.pending.trim_offers(&self.sessions);
        let (requests, bytes) = self.pending.next_offer(Selection::new(&self.sessions, &self.limits, view.n()), admits);
        Offer { requests, bytes, left_out }
    }
}

/// Whether a request under this name bears on who is evicted, in a group whose members may lie.
fn is_charged(name: Client, sessions: &Sessions, view: &View) -> bool {
    sessions.is_full() && matches!(name, Client::Frontend(_)) && view.has_writes() && view.f() > 0
}

/// Longer in a group with more faulty members.
fn period(view: &View) -> Duration {
    Duration::from_secs(view.f() as u64)
}

/// Twice what a correct member offers in a period, because the periods of two replicas begin at different times.
fn names_per_member(view: &View) -> usize {
    2 * (OWN_NAMES_MAX + view.n())
}

/// Most names of its own clients that a replica offers in a period.
const OWN_NAMES_MAX: usize = 4;
