//! Limits how many client names (frontend ids) one member may bring into the order.
//!
//! A name costs nothing. Once the table of clients is full, a new name evicts the least recently active client, and the
//! use of known names decides which client that is. So every name is charged to the member that brought its request,
//! and the leader is charged for names whose requests no client has submitted. A correct member passes on fewer names
//! than a leader accepts from it, and a correct leader orders fewer than its followers allow
//! (docs/internals/liveness.md#shares).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Replica;
use super::dropped::{DropReason, drop_if};
use super::pending::{Admission, Candidate, Lane, Selection};
use crate::id::{Client, Digest, InstanceId, ReplicaId, RequestId, Time};
use crate::limits::Limits;
use crate::quorum::View;
use crate::request::Request;
use crate::seal::Sealed;
use crate::sessions::Sessions;

/// The client names that each member has used in the current period.
#[derive(Debug, Default)]
pub(super) struct Shares {
    /// The names of its own clients that this replica has offered.
    offered: Names,
    /// The names that this replica has offered from each lane that is not a client's.
    passed_on: BTreeMap<Lane, Names>,
    /// The names that this replica, as leader, has proposed from each lane that is not a client's.
    proposed: BTreeMap<Lane, Names>,
    /// The names in the leader's batches whose requests no client submitted to this replica.
    ordered: Names,
    /// If the leader exceeded its share of names: until when it is blamed for client sessions that end.
    blamed_until: Time,
}

/// The client names that were used in the current period.
#[derive(Debug, Default)]
struct Names {
    until: Time,
    used: BTreeSet<Client>,
}

/// The overdue requests that were selected for an offer.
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

    /// Whether the leader is to blame if a client session ends now. Exceeding the share of names proves nothing by
    /// itself, because those clients may not have reached this replica yet.
    pub(super) fn blames_leader(&self, now: Time) -> bool {
        now < self.blamed_until
    }
}

impl Names {
    /// Counts `name` as used in this period. Returns `false` if that would make more than `most` names.
    fn take(&mut self, name: Client, most: usize, now: Time, view: &View) -> bool {
        if now >= self.until {
            *self = Self { until: now.after(period(view)), used: BTreeSet::new() };
        }
        self.used.contains(&name) || self.used.len() < most && self.used.insert(name)
    }
}

impl Replica {
    /// Charges a body that no batch needs to the member that has sent it.
    pub(super) fn charge(&self, member: ReplicaId, body: &Sealed<Request>) -> Result<Admission, DropReason> {
        let name = body.value().id.client;
        let is_too_many = self.pending.names_with(member, name) > names_per_member(&self.view);
        drop_if(is_charged(name, &self.sessions, &self.view) && is_too_many, DropReason::RateLimited)?;
        Ok(if self.pending.has_offered(member, body) { Admission::Offered(member) } else { Admission::Brought(member) })
    }

    /// Charges the leader with the names in its batch whose requests no client has submitted here.
    pub(super) fn charge_leader(&mut self, now: Time, batch: &[Sealed<Request>]) {
        // One period of this replica may overlap two of the leader's. The leader has a lane for each member, plus one.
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
        // The members take turns, so each offer is ordered within `n` instances, whatever else waits.
        let first = ReplicaId((id.0 % view.n() as u64) as u16);
        self.pending.trim_offers(&self.sessions);
        self.pending.next_batch(Selection::new(sessions, &limits, view.n()), proposed, first, admits)
    }

    /// Selects this replica's next offer. Within one period, offers use the names of only a few overdue clients, and
    /// one name from each other lane.
    pub(super) fn select_offer(&mut self, now: Time) -> Offer {
        let (view, timeout, shares, mut left_out) = (&self.view, self.timeout(), &mut self.shares, Vec::new());
        // A correct leader may take long to reach the lanes of a sponsor with many clients.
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

/// Whether a request under this client name counts against a share: the name affects which client is evicted, and the
/// group tolerates malicious members.
fn is_charged(name: Client, sessions: &Sessions, view: &View) -> bool {
    sessions.is_full() && matches!(name, Client::Frontend(_)) && view.has_writes() && view.f() > 0
}

/// The period over which client names are counted. It is longer in a group that tolerates more faulty members.
fn period(view: &View) -> Duration {
    Duration::from_secs(view.f() as u64)
}

/// How many client names a member may bring in a period. That is twice what a correct member offers, because the
/// periods of two replicas begin at different times.
fn names_per_member(view: &View) -> usize {
    2 * (OWN_NAMES_MAX + view.n())
}

/// Most names of its own clients that a replica offers in a period.
const OWN_NAMES_MAX: usize = 4;
