//! Limits how many client ids (*names*) one member may get requests ordered for, so that it cannot evict real clients.
//!
//! A name costs nothing. Once the table of clients is full, a new name evicts the least recently active client, and the
//! use of known names decides which client that is. So every name is charged to the member that brought its request,
//! and the leader is charged for names whose requests no client has submitted. A correct member passes on fewer names
//! than a leader accepts from it, and a correct leader orders fewer than its followers allow
//! (docs/internals/liveness.md#shares).

use super::dropped::{DropReason, drop_if};
use super::state::Replica;
use super::state::pending::Admission;
use super::state::pending::fairness::{Candidate, Selection};
use super::state::shares::period;
use crate::id::{Client, Digest, InstanceId, ReplicaId, RequestId, Time};
use crate::limits::Limits;
use crate::quorum::View;
use crate::request::Request;
use crate::seal::Sealed;
use crate::sessions::Sessions;

/// The overdue requests that this replica is about to announce to the others.
pub(super) struct Offer {
    pub(super) requests: Vec<(RequestId, Digest)>,
    pub(super) bytes: usize,
    /// The next request of each client that has waited too long, but was left out because the limit on client ids in
    /// this period is reached.
    pub(super) left_out: Vec<Digest>,
}

impl Replica {
    /// Decides under which of `member`'s limits a request enters the pool that the member has sent and no batch needs.
    /// Fails if the member has brought requests of too many client ids.
    pub(super) fn charge(&self, member: ReplicaId, body: &Sealed<Request>) -> Result<Admission, DropReason> {
        let name = body.value().id.client;
        let is_too_many = self.pending.names_with(member, name) > names_per_member(&self.view);
        drop_if(is_charged(name, &self.sessions, &self.view) && is_too_many, DropReason::RateLimited)?;
        Ok(if self.pending.has_offered(member, body) { Admission::Offered(member) } else { Admission::Brought(member) })
    }

    /// Counts against the leader's limit the client ids in its batch whose requests no client has submitted here.
    pub(super) fn charge_leader(&mut self, now: Time, batch: &[Sealed<Request>]) {
        // Allow what a correct leader can order. One rate-limit period of this replica may overlap two of the leader's,
        // and the leader applies the limit on client ids to each member, and once more to fetched requests.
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

    /// Selects the batch for instance `id`, without the requests that are already `proposed`. `later` holds the client
    /// sessions after the earlier open instances, if there are any.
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
        // The members take turns at going first, so the overdue requests that a member announces are ordered within `n`
        // instances, whatever else waits.
        let first = ReplicaId((id.0 % view.n() as u64) as u16);
        self.pending.trim_offers(&self.sessions);
        self.pending.next_batch(Selection::new(sessions, &limits, view.n()), proposed, first, admits)
    }

    /// Selects the overdue requests that this replica announces next. Within one rate-limit period, they come from only
    /// a few of its own clients, and from one client id in each other queue of the pool.
    pub(super) fn select_offer(&mut self, now: Time) -> Offer {
        let (view, timeout, shares, mut left_out) = (&self.view, self.timeout(), &mut self.shares, Vec::new());
        // A correct leader may take long to reach each client of an organisation or member that has many. So it is not
        // held against the leader if their requests wait.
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

/// Whether a request under this client id counts against a member's limit on ids. It does if the id is a frontend's,
/// the table of clients is full, so that the id affects which client is evicted, and the group tolerates malicious
/// members.
fn is_charged(name: Client, sessions: &Sessions, view: &View) -> bool {
    sessions.is_full() && matches!(name, Client::Frontend(_)) && view.has_writes() && view.f() > 0
}

/// For how many client ids a member may bring requests in one rate-limit period. That is twice what a correct member
/// announces, because the periods of two replicas begin at different times.
fn names_per_member(view: &View) -> usize {
    2 * (OWN_NAMES_MAX + view.n())
}

/// For how many of its own clients a replica announces overdue requests in one rate-limit period.
const OWN_NAMES_MAX: usize = 4;
