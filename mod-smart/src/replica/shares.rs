//! What one member may ask of the others: a turn for its offer, and a few new names.
//!
//! A name costs nothing, and one that is ordered when the table of clients is full evicts a client. So new names are
//! charged to the member that brought them, and a leader answers for those that no client has submitted. A correct member
//! passes on fewer than the others accept from it (docs/internals/liveness.md#shares).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Replica;
use super::dropped::{DropReason, drop_if};
use super::pending::{Entrance, Lane, Selection};
use crate::allowance::Allowance;
use crate::id::{Digest, InstanceId, ReplicaId, RequestId, Time};
use crate::request::Request;
use crate::seal::Sealed;
use crate::sessions::{RequestState, Sessions};

/// What the members have used of their shares.
#[derive(Debug, Default)]
pub(super) struct Shares {
    /// The last offer of each member, this one among them.
    offers: BTreeMap<ReplicaId, BTreeSet<(RequestId, Digest)>>,
    /// The new names that each member has brought.
    brought: BTreeMap<ReplicaId, Allowance>,
    /// When this replica has last offered new names.
    passed_on: Option<Time>,
    /// The new names that the leader has had ordered on its own.
    proposed: Allowance,
    /// Whether those were too many, and no STOP has followed yet.
    pub(super) has_leader_exceeded: bool,
}

impl Shares {
    pub(super) fn entered(&mut self) {
        (self.proposed, self.has_leader_exceeded) = (Allowance::default(), false);
    }

    pub(super) fn note_offer(&mut self, member: ReplicaId, offer: &[(RequestId, Digest)]) {
        self.offers.insert(member, offer.iter().copied().collect());
    }

    /// The offer that comes first in this instance. The members take turns, so each offer is ordered within `n` instances,
    /// whatever else waits.
    pub(super) fn offer_for(&mut self, id: InstanceId, n: usize, sessions: &Sessions) -> impl Iterator<Item = Digest> {
        let mut offer = self.offers.get_mut(&ReplicaId((id.0 % n as u64) as u16));
        if let Some(offer) = &mut offer {
            offer.retain(|(id, _)| sessions.state_of(*id) == RequestState::Fresh);
        }
        offer.into_iter().flat_map(|offer| offer.iter().map(|(_, digest)| *digest))
    }
}

impl Replica {
    /// Charges a body that no batch needs to the member that has sent it.
    pub(super) fn charge(
        &mut self,
        now: Time,
        member: ReplicaId,
        body: &Sealed<Request>,
    ) -> Result<Entrance, DropReason> {
        let id = body.value().id;
        if self.is_fresh(body) && self.pending.is_new_name(id.client, &self.sessions) {
            let (period, most) = (self.names_period(), self.names_per_member());
            drop_if(self.pending.new_names_of(member) >= most, DropReason::RateLimited)?;
            drop_if(
                !self.shares.brought.entry(member).or_default().take_one(now, period, most),
                DropReason::RateLimited,
            )?;
        }
        let is_offered = self.shares.offers.get(&member).is_some_and(|offer| offer.contains(&(id, body.digest())));
        Ok(if is_offered { Entrance::Offered(member) } else { Entrance::Brought(member) })
    }

    /// Charges the leader with the new names of a batch that no client has submitted here.
    pub(super) fn charge_leader(&mut self, now: Time, batch: &[Sealed<Request>]) {
        let is_leaders = |request: &&Sealed<Request>| {
            self.sessions.is_new_name(request.value().id.client) && !self.pending.is_promised(request.digest())
        };
        let names: BTreeSet<_> = batch.iter().filter(is_leaders).map(|request| request.value().id.client).collect();
        // A second may span two periods of every member.
        let most = (self.view.clients_max() / 4).max(2 * self.names_per_member() * self.view.n());
        let left = self.shares.proposed.left(now, SECOND, most);
        self.shares.proposed.add(names.len());
        self.shares.has_leader_exceeded |= names.len() > left && self.leader() != self.me;
    }

    /// The next offer of this replica, and its bytes. Once in a period it may have new names: a few of its own clients, and one
    /// from each other lane.
    pub(super) fn select_offer(&mut self, now: Time) -> (Vec<(RequestId, Digest)>, usize) {
        let may_name = self.shares.passed_on.is_none_or(|at| now >= at.after(self.names_period()));
        let (mut names, mut own_names, mut lanes) = (BTreeSet::new(), 0, BTreeSet::new());
        let mut has_turn = |lane: Lane| {
            own_names += usize::from(lane.is_promised());
            if lane.is_promised() { own_names <= OWN_NAMES_MAX } else { lanes.insert(lane) }
        };
        let admits = |lane, client| {
            let is_known = !self.sessions.is_new_name(client) || names.contains(&client);
            is_known || may_name && has_turn(lane) && names.insert(client)
        };
        let offer = self.pending.next_offer(Selection::new(&self.sessions, &self.limits, self.view.n()), admits);
        self.shares.passed_on = if names.is_empty() { self.shares.passed_on } else { Some(now) };
        offer
    }

    /// Twice what a correct member offers in a period, because the periods of two replicas begin at different times.
    fn names_per_member(&self) -> usize {
        2 * (OWN_NAMES_MAX + self.view.n())
    }

    /// Longer in a group with more faulty members.
    fn names_period(&self) -> Duration {
        SECOND * self.view.f().max(1) as u32
    }
}

const SECOND: Duration = Duration::from_secs(1);

/// Most new names of its own clients in one offer.
const OWN_NAMES_MAX: usize = 4;
