//! Chooses the route of each envelope at a frontend that runs inside a member (docs/internals/dispatch.md).
//!
//! A request costs every node a signature verification, a journal record and an answer, and a gateway sends each
//! envelope to every orderer. So the frontends of a group let the leader's frontend make the requests where they can:
//!
//! | the envelope | its route |
//! |---|---|
//! | was ordered recently | SUCCESS at once |
//! | is at the leader | it is gathered into a batch that completes a block |
//! | is in flight already, or its client sends to all | it waits |
//! | comes at light load, in a group that is near | it is forwarded to the leader, and waits |
//! | any other | it is submitted, as by a standalone frontend |
//!
//! Every route is a guess, and a wrong guess costs only time. An envelope that waits gets SUCCESS when the node that
//! this frontend runs in has ordered it. If that takes too long the envelope is submitted, and from then on the
//! protocol ensures that it is ordered. Only a node that lags behind the group gives the envelope up instead.

mod amount;
mod backoff;
mod envelope;
mod forwarding;
mod gathering;
mod lag;
mod probe;
mod recent;
mod sources;
#[cfg(test)]
mod tests;
mod traffic;
mod waiting;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use fabric_proto::ChannelId;
use mod_smart::{Digest, InstanceId, ReplicaId, Voters};

pub use self::amount::{Amount, OpenBlock};
use self::backoff::Backoff;
pub use self::envelope::{Envelope, EnvelopeDigest, Source};
use self::forwarding::Forwarding;
use self::gathering::Gathering;
use self::lag::Lag;
use self::probe::Probe;
use self::recent::Recent;
use self::sources::Sources;
use self::traffic::Traffic;
use self::waiting::{Reason, Waiting, WaitingEnvelopes};
use crate::limits::{
    ANNOUNCED_BYTES_MIN, ANNOUNCED_ENVELOPES_MAX, DISPATCH_TIMEOUT_DECISIONS, DISPATCH_TIMEOUT_FOR_SIZE_MAX,
    DISPATCH_TIMEOUT_MAX, DISPATCH_TIMEOUT_MIN, DISPATCH_TIMEOUT_PER_MIB, GATHER_MAX, RECENT_ENVELOPES, WAIT_MAX,
};

/// Carries out the dispatcher's decisions. Every envelope that enters the dispatcher leaves it exactly once: submitted,
/// acknowledged or given up.
pub trait Outlet<E> {
    /// Puts an envelope into a request of this frontend.
    fn submit(&mut self, envelope: E);

    /// Submits a batch that the leader's frontend has collected, and that should wait no longer. Each envelope comes
    /// with its digest and the members that already hold it.
    fn submit_batch(&mut self, batch: Vec<(E, EnvelopeDigest, Voters)>);

    /// Answers SUCCESS, because the node that this frontend runs in has ordered this envelope.
    fn acknowledge(&mut self, envelope: E);

    /// Tells the envelope's client that no acknowledgement came in time. The envelope may still be ordered.
    fn give_up(&mut self, envelope: E) {
        self.submit(envelope);
    }

    /// Sends a copy of the envelope to the leader's frontend. The message may be lost.
    fn forward(&mut self, leader: ReplicaId, envelope: &E);

    /// Tells a member's frontend that it forwarded an envelope needlessly, because this frontend already had a copy.
    /// The message may be lost.
    fn report_copy(&mut self, member: ReplicaId, digest: EnvelopeDigest);

    /// Tells the leader's frontend that this frontend holds these envelopes, so that the leader need send only their
    /// digests. The message may be lost.
    fn announce(&mut self, leader: ReplicaId, digests: Vec<EnvelopeDigest>);
}

/// The group's leader, as the dispatcher sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leader {
    /// The leader is the node that this frontend runs in.
    Own,
    /// The leader is another node, with which this frontend has a session.
    Other {
        /// The leader's id in the view.
        replica: ReplicaId,
        /// Whether the leader accepts envelopes that other frontends forward, and their announcements of envelopes that
        /// they hold.
        cooperates: bool,
    },
    /// The leader is being replaced, or out of reach.
    Unknown,
}

/// Decides for each envelope at a node's own frontend whether to submit it, forward it to the leader, or wait for
/// another frontend to submit it. Has no clock or task; the caller passes the time.
#[derive(Debug)]
pub struct Dispatcher<E> {
    me: ReplicaId,
    members: usize,
    leader: Leader,
    /// When the dispatcher was last told who leads, or was last woken.
    followed_at: Option<Instant>,
    /// The last known leader, and since when it has led.
    last_leader: Option<(ReplicaId, Instant)>,
    recent: Recent<Seen>,
    bases: BTreeMap<ChannelId, u64>,
    /// For each envelope, the members that have announced that they hold it. Separate from the cache `recent`, so that
    /// announcements cannot displace other entries.
    holders: Recent<Voters>,
    /// The members that lately announced in time which envelopes they hold. The leader's frontend waits for their
    /// announcements before it sends a large envelope.
    announcers: Voters,
    /// For each member: the pause during which the leader's frontend does not wait for its announcements of held
    /// envelopes, after one failed to come.
    announcer_backoffs: Vec<Backoff>,
    sources: Sources,
    traffic: Traffic,
    waiting: WaitingEnvelopes<E>,
    probe: Probe,
    lag: Lag,
    gathering: Gathering<E>,
    forwarding: Forwarding,
    /// The digests of the waiting envelopes that this frontend has not yet told the leader it holds, and their total
    /// size.
    unannounced: (Vec<EnvelopeDigest>, usize),
}

/// What this frontend knows of a recent envelope's way to being ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Seen {
    /// A client sent the envelope to this frontend, which has not forwarded it.
    FromClient(Source),
    /// A client sent the envelope to this frontend, which forwarded it to the leader.
    Forwarded(Source),
    /// A member forwarded the envelope to this frontend.
    FromMember(ReplicaId),
    /// Another frontend has put the envelope into a request.
    Requested,
    Ordered,
}

impl<E: Envelope> Dispatcher<E> {
    /// The dispatcher for member `me` of a group of `members` nodes.
    #[must_use]
    pub fn new(me: ReplicaId, members: usize) -> Self {
        Self {
            me,
            members,
            leader: Leader::Unknown,
            followed_at: None,
            last_leader: None,
            recent: Recent::new(RECENT_ENVELOPES),
            bases: BTreeMap::new(),
            holders: Recent::new(RECENT_ENVELOPES / 8),
            announcers: Voters::NONE,
            announcer_backoffs: vec![Backoff::default(); members],
            sources: Sources::default(),
            traffic: Traffic::default(),
            waiting: WaitingEnvelopes::new(),
            probe: Probe::default(),
            lag: Lag::default(),
            gathering: Gathering::new(),
            forwarding: Forwarding::new(members),
            unannounced: (Vec::new(), 0),
        }
    }

    /// Updates the leader. A new leader's frontend submits all envelopes that wait there, so the other frontends submit
    /// only the envelopes that they had forwarded to the old leader.
    pub fn follow(&mut self, leader: Leader, now: Instant, outlet: &mut impl Outlet<E>) {
        self.followed_at = Some(now);
        if std::mem::replace(&mut self.leader, leader) == leader {
            return;
        }
        self.submit_gathered(now, outlet);
        self.forwarding.deferred.clear();
        self.flush_where(|waiting| leader == Leader::Own || waiting.reason == Reason::Forwarded, now, outlet);
        self.forwarding.backoff = Backoff::default();
        let replica = match leader {
            Leader::Own => self.me,
            Leader::Other { replica, .. } => replica,
            Leader::Unknown => return,
        };
        // Restart the leader's timeout only if the leader is another node. A leader must not gain time by closing and
        // opening its session.
        if self.last_leader.is_none_or(|(last, _)| last != replica) {
            (self.last_leader, self.probe) = (Some((replica, now)), Probe::default());
        }
    }

    /// Records the last instance that this frontend's node has delivered, and the highest that enough other nodes have
    /// delivered to give a Fabric gateway its quorum of answers.
    pub fn on_progress(&mut self, ours: InstanceId, theirs: InstanceId, now: Instant) {
        self.lag.on_progress(ours, theirs, now);
    }

    /// Submits every envelope that is held back for a batch or waits for another frontend, so that no later submission
    /// overtakes one of them.
    pub fn flush(&mut self, now: Instant, outlet: &mut impl Outlet<E>) {
        self.submit_gathered(now, outlet);
        self.forwarding.deferred.clear();
        self.flush_where(|_| true, now, outlet);
    }

    /// Submits this channel's envelopes that wait for another frontend to order them.
    pub fn flush_channel(&mut self, channel: &ChannelId, now: Instant, outlet: &mut impl Outlet<E>) {
        self.flush_where(|waiting| waiting.envelope.channel() == channel, now, outlet);
    }

    /// Takes an envelope that a client has sent to this frontend.
    pub fn on_client(
        &mut self,
        envelope: E,
        digest: EnvelopeDigest,
        source: Source,
        now: Instant,
        outlet: &mut impl Outlet<E>,
    ) {
        let sends_to_all = self.sources.on_envelope(source).sends_to_all();
        let seen = self.recent.get(&digest);
        match seen {
            Some(Seen::Ordered | Seen::Requested) => self.sources.on_copy(source, now),
            Some(Seen::FromMember(member)) => outlet.report_copy(member, digest),
            _ => {}
        }
        match (seen, self.leader) {
            (Some(Seen::Ordered), _) => outlet.acknowledge(envelope),
            (_, Leader::Unknown) if !sends_to_all => self.submit(envelope, digest, source, now, outlet),
            // The leader does not rely on another frontend's request: a faulty frontend could then make any envelope
            // wait.
            (None | Some(Seen::Requested), Leader::Own) => {
                self.recent.insert(digest, Seen::FromClient(source));
                if self.holders.get(&digest).is_some() {
                    self.sources.on_copy(source, now);
                }
                if sends_to_all && envelope.bytes() >= ANNOUNCED_BYTES_MIN && !self.is_held_by_all(&digest) {
                    self.gathering.awaited.push((digest, source));
                }
                self.gather(envelope, digest, now, outlet);
            }
            (Some(_), _) => self.wait(envelope, digest, source, Reason::InFlight, now),
            (None, Leader::Other { cooperates, .. }) if !sends_to_all => {
                if cooperates && self.forwarding.should_forward(envelope.bytes(), &self.traffic, now) {
                    self.recent.insert(digest, Seen::Forwarded(source));
                    self.wait(envelope, digest, source, Reason::Forwarded, now);
                    self.forwarding.deferred.push(digest);
                    self.forward_ready(now, outlet);
                } else {
                    self.submit(envelope, digest, source, now, outlet);
                }
            }
            (None, leader) => {
                let bytes = envelope.bytes();
                self.recent.insert(digest, Seen::FromClient(source));
                self.wait(envelope, digest, source, Reason::Expected, now);
                if let Leader::Other { replica, cooperates: true } = leader {
                    self.announce(replica, digest, bytes, outlet);
                }
            }
        }
    }

    /// Takes an envelope that a member has forwarded, and that this frontend's node has validated. A needless copy is
    /// dropped.
    pub fn on_forwarded(
        &mut self,
        envelope: E,
        digest: EnvelopeDigest,
        member: ReplicaId,
        now: Instant,
        outlet: &mut impl Outlet<E>,
    ) {
        if !self.forwarding.admits(member, envelope.bytes(), now) {
            return;
        }
        match self.recent.get(&digest) {
            None | Some(Seen::Requested) if self.leader == Leader::Own => {
                self.recent.insert(digest, Seen::FromMember(member));
                self.gather(envelope, digest, now, outlet);
            }
            None => {}
            Some(_) => outlet.report_copy(member, digest),
        }
    }

    /// Handles the leader's report that it already had an envelope which this frontend forwarded.
    pub fn on_copy_reported(&mut self, digest: EnvelopeDigest, member: ReplicaId, now: Instant) {
        if self.is_led_by(member)
            && let Some(waiting) = self.waiting.get(&digest).filter(|it| it.reason == Reason::Forwarded)
        {
            self.sources.on_copy(waiting.source, now);
        }
    }

    /// Handles a member's announcement that it holds these envelopes. The leader's request to that member then needs
    /// only their digests.
    pub fn on_announced(
        &mut self,
        digests: &[EnvelopeDigest],
        member: ReplicaId,
        now: Instant,
        outlet: &mut impl Outlet<E>,
    ) {
        if self.leader != Leader::Own {
            return;
        }
        if self.announcer_backoffs.get(member.index()).is_some_and(|backoff| backoff.is_over(now)) {
            self.announcers.insert(member);
        }
        for digest in digests {
            let mut holders = self.holders.get(digest).unwrap_or_default();
            if holders.is_empty()
                && let Some(Seen::FromClient(source)) = self.recent.get(digest)
            {
                self.sources.on_copy(source, now);
            }
            holders.insert(member);
            self.holders.insert(*digest, holders);
        }
        let mut awaited = std::mem::take(&mut self.gathering.awaited);
        awaited.retain(|(digest, _)| !self.is_held_by_all(digest));
        self.gathering.awaited = awaited;
        self.submit_gathered_if_due(None, now, outlet);
    }

    /// Handles a valid request that has reached this frontend's node and carries `amount` for `channel`. `digests` are
    /// the digests of its envelopes, or empty if the request is this frontend's own.
    pub fn on_request(
        &mut self,
        request: Digest,
        channel: &ChannelId,
        amount: Amount,
        digests: &[EnvelopeDigest],
        now: Instant,
        outlet: &mut impl Outlet<E>,
    ) {
        if digests.is_empty() && amount.envelopes > 0 {
            self.probe.on_own_request(request);
        }
        self.probe.on_copies(digests);
        let mut is_ordered = !digests.is_empty();
        for digest in digests {
            let seen = self.recent.get(digest);
            is_ordered &= seen == Some(Seen::Ordered);
            if let Some(Seen::FromClient(source)) = seen {
                self.sources.on_copy(source, now);
            }
            // The leader's frontend keeps its own record of an envelope that it has already taken. Otherwise it would
            // put the next copy into a batch again.
            if seen.is_none() || (seen != Some(Seen::Ordered) && self.leader != Leader::Own) {
                self.recent.insert(*digest, Seen::Requested);
            }
        }
        if !is_ordered {
            self.traffic.on_request(request, digests.is_empty(), channel, amount, now);
            self.submit_gathered_if_due(Some(channel), now, outlet);
        }
    }

    /// Handles a decision of `requests` that this frontend's node has executed. `ordered` are their envelopes that are
    /// in a block or an open block, through this decision or an earlier one. `changed` are the channels that the
    /// decision touched; a closed channel has no open block.
    pub fn on_decision(
        &mut self,
        requests: impl IntoIterator<Item = Digest>,
        ordered: &[EnvelopeDigest],
        changed: impl IntoIterator<Item = (ChannelId, Option<OpenBlock>)>,
        now: Instant,
        outlet: &mut impl Outlet<E>,
    ) {
        let mut missed = None;
        for request in requests {
            self.traffic.on_delivered(request, now);
            missed = missed.or(self.probe.on_delivered(request));
        }
        // Report the ordered envelopes to the probe too, because a node that catches up never saw their requests
        // arrive.
        self.probe.on_copies(ordered);
        changed.into_iter().for_each(|(channel, open)| self.traffic.set_open_block(&channel, open));
        ordered.iter().for_each(|digest| self.on_ordered(digest, outlet));
        if let Some(source) = missed {
            self.on_missed(source, now, outlet);
        }
        if self.waiting.oldest().is_none() {
            self.unannounced = (Vec::new(), 0);
        }
        self.forward_ready(now, outlet);
        self.submit_gathered_if_due(None, now, outlet);
    }

    /// Handles a state transfer, which skips the decisions that led to the state. `is_ordered` looks an envelope up in
    /// the new state.
    pub fn on_restored(
        &mut self,
        is_ordered: impl Fn(&ChannelId, &EnvelopeDigest) -> bool,
        outlet: &mut impl Outlet<E>,
    ) {
        self.probe = Probe::default();
        self.waiting.count_all_as_new();
        self.look_up(is_ordered, outlet);
    }

    /// Looks up in the group's state the envelopes that have begun to wait since the last call. The state knows more
    /// than the dispatcher has seen: a client's copy may come after the state transfer that skipped its decision.
    pub fn look_up(&mut self, is_ordered: impl Fn(&ChannelId, &EnvelopeDigest) -> bool, outlet: &mut impl Outlet<E>) {
        let ordered = self.waiting.take_new(|digest, waiting| is_ordered(waiting.envelope.channel(), digest));
        ordered.iter().for_each(|digest| self.on_ordered(digest, outlet));
    }

    /// Records the offset (`base`) that the group adds to this channel's config sequences. The offset rises when a
    /// chain is closed so that its name can be reused. The cache of recent envelopes is then cleared, because what the
    /// closed chain ordered is new to the next chain.
    pub fn on_base(&mut self, channel: &ChannelId, base: u64) {
        if self.bases.insert(channel.clone(), base).unwrap_or(0) != base {
            self.recent = Recent::new(RECENT_ENVELOPES);
        }
    }

    /// The waiting envelope that a request of `member` names by digest instead of carrying it. Only the leader may
    /// refer to an envelope, and only once.
    pub fn refer_to(&mut self, digest: &EnvelopeDigest, member: ReplicaId) -> Option<&E> {
        if self.is_led_by(member) { self.waiting.refer_to(digest) } else { None }
    }

    /// When [`Self::follow`] and [`Self::on_wake`] should be called.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let overdue = self.waiting.oldest().map(|(_, oldest)| self.submit_deadline(oldest));
        // While the leader is unknown, poll for it. This node may become the leader, and no other event may wake the
        // dispatcher.
        let poll = self.followed_at.filter(|_| overdue.is_some() && self.leader == Leader::Unknown);
        [overdue, poll.map(|at| at + LEADER_POLL), self.gathering.deadline()].into_iter().flatten().min()
    }

    /// Submits or gives up the envelopes that have waited long enough. Returns how many envelopes were submitted as
    /// overdue.
    pub fn on_wake(&mut self, now: Instant, outlet: &mut impl Outlet<E>) -> u64 {
        self.followed_at = Some(now);
        self.submit_gathered_if_due(None, now, outlet);
        let mut overdue = 0;
        while let Some((digest, oldest)) =
            self.waiting.oldest().filter(|(_, oldest)| now >= self.submit_deadline(oldest))
        {
            let (source, reason) = (oldest.source, oldest.reason);
            if self.may_give_up(oldest, now) {
                self.waiting
                    .remove(&digest)
                    .into_iter()
                    .flat_map(Waiting::into_envelopes)
                    .for_each(|it| outlet.give_up(it));
                continue;
            }
            // If another frontend's request holds the envelope, it was right to wait for that frontend, and the group
            // is only slow.
            let is_unseen = reason == Reason::Expected && self.recent.get(&digest) != Some(Seen::Requested);
            let is_overtaken = self.probe.has_overtaken(self.overdue_at(oldest));
            self.stop_waiting(Some(digest), now, outlet);
            self.probe.on_submitted((is_unseen && !is_overtaken).then_some((digest, source)), now);
            if is_unseen && is_overtaken {
                self.on_missed(source, now, outlet);
            } else if reason == Reason::Forwarded {
                self.flush_source(source, now, outlet);
            }
            overdue += 1;
        }
        overdue
    }

    fn on_ordered(&mut self, digest: &EnvelopeDigest, outlet: &mut impl Outlet<E>) {
        self.recent.insert(*digest, Seen::Ordered);
        self.forwarding.on_ordered(digest);
        if let Some(waiting) = self.waiting.remove(digest) {
            waiting.into_envelopes().for_each(|envelope| outlet.acknowledge(envelope));
        }
    }

    /// Stops relying on the leader to submit the envelopes of this client connection and channel, because the leader's
    /// frontend has not submitted one of them.
    fn on_missed(&mut self, source: Source, now: Instant, outlet: &mut impl Outlet<E>) {
        self.sources.on_missed(source, now);
        self.flush_source(source, now, outlet);
    }

    /// When a waiting envelope will be submitted. An overdue envelope waits for the result of an earlier overdue one
    /// that was submitted as a test ([`Probe`]), but not so long that its client gives up.
    fn submit_deadline(&self, waiting: &Waiting<E>) -> Instant {
        let overdue = self.overdue_at(waiting);
        // Forwarded envelopes do not wait for the test request ([`Probe`]): they are few, and no other frontend has
        // them from their client.
        let is_free = waiting.reason == Reason::Forwarded || self.probe.has_overtaken(overdue);
        let expiry = self.probe.expiry().filter(|_| !is_free);
        expiry.map_or(overdue, |expiry| expiry.max(overdue)).min(latest(waiting))
    }

    /// Whether an overdue envelope may be given up, because this node lags and the client has a quorum of answers from
    /// other orderers. Submitting a copy would only add to what this node has to catch up with. If no test request
    /// ([`Probe`]) is under way, the envelope is submitted as one instead.
    fn may_give_up(&self, waiting: &Waiting<E>, now: Instant) -> bool {
        self.lag.is_lagging()
            && now >= latest(waiting)
            && self.sources.sends_to_all(waiting.source)
            && self.probe.expiry().is_some_and(|expiry| now < expiry)
    }

    /// When a waiting envelope becomes overdue. Followers time out in turn, so that the first follower's request spares
    /// the others theirs. A new leader gets the full timeout.
    fn overdue_at(&self, waiting: &Waiting<E>) -> Instant {
        let timeout = (DISPATCH_TIMEOUT_MIN + self.traffic.decisions.usual() * DISPATCH_TIMEOUT_DECISIONS)
            .min(DISPATCH_TIMEOUT_MAX);
        let turn = match self.leader {
            Leader::Other { replica, .. } => (self.me.index() + self.members - replica.index() - 1) % self.members,
            Leader::Own => 0,
            // Without a leader, the envelope is overdue at once, because only a pending request gets a dead leader
            // replaced.
            Leader::Unknown => return waiting.since,
        };
        let since = self.last_leader.map_or(waiting.since, |(_, began)| began.max(waiting.since));
        since + timeout + timeout * (turn as u32).min(TURNS) / TURNS + timeout_for_size(&waiting.envelope)
    }

    fn wait(&mut self, envelope: E, digest: EnvelopeDigest, source: Source, reason: Reason, now: Instant) {
        let history = self.sources.get_mut(source).filter(|_| self.waiting.get(&digest).is_none());
        let previous = history.and_then(|history| history.last_waiting.replace(digest));
        self.waiting.insert(digest, Waiting::new(envelope, source, previous, reason, now));
    }

    /// Submits the waiting envelope `last`, after the waiting envelopes that the same client connection sent before it
    /// on the channel.
    fn stop_waiting(&mut self, last: Option<EnvelopeDigest>, now: Instant, outlet: &mut impl Outlet<E>) {
        for (digest, waiting) in self.waiting.remove_up_to(last) {
            if waiting.reason == Reason::Forwarded && now >= waiting.since + 2 * GATHER_MAX {
                self.forwarding.backoff.on_failed(now);
            }
            self.forwarding.on_submitted(digest, now);
            waiting.into_envelopes().for_each(|envelope| outlet.submit(envelope));
        }
    }

    fn flush_where(&mut self, is_wanted: impl Fn(&Waiting<E>) -> bool, now: Instant, outlet: &mut impl Outlet<E>) {
        for digest in self.waiting.by_age(is_wanted) {
            self.stop_waiting(Some(digest), now, outlet);
        }
    }

    fn flush_source(&mut self, source: Source, now: Instant, outlet: &mut impl Outlet<E>) {
        let last = self.sources.get_mut(source).and_then(|history| history.last_waiting.take());
        self.stop_waiting(last, now, outlet);
    }

    /// Submits an envelope. The waiting envelopes of the same client connection and channel go first, so that the
    /// envelopes of one stream keep their order.
    fn submit(
        &mut self,
        envelope: E,
        digest: EnvelopeDigest,
        source: Source,
        now: Instant,
        outlet: &mut impl Outlet<E>,
    ) {
        self.flush_source(source, now, outlet);
        self.recent.insert(digest, Seen::FromClient(source));
        self.forwarding.on_submitted(digest, now);
        outlet.submit(envelope);
    }

    fn forward_ready(&mut self, now: Instant, outlet: &mut impl Outlet<E>) {
        let Leader::Other { replica, .. } = self.leader else { return };
        for digest in self.forwarding.take_ready(now) {
            if let Some(waiting) = self.waiting.get(&digest) {
                outlet.forward(replica, &waiting.envelope);
            }
        }
    }

    /// Queues the digest of a waiting envelope, to tell the leader that this frontend holds it. Sends the queue once it
    /// is large enough, because the message costs more than a few small envelopes do.
    fn announce(&mut self, leader: ReplicaId, digest: EnvelopeDigest, bytes: usize, outlet: &mut impl Outlet<E>) {
        self.unannounced.0.push(digest);
        self.unannounced.1 += bytes;
        if self.unannounced.1 >= ANNOUNCED_BYTES_MIN || self.unannounced.0.len() >= ANNOUNCED_ENVELOPES_MAX {
            let (mut digests, _) = std::mem::take(&mut self.unannounced);
            digests.retain(|digest| matches!(self.recent.get(digest), Some(Seen::FromClient(_))));
            outlet.announce(leader, digests);
        }
    }

    fn is_led_by(&self, member: ReplicaId) -> bool {
        matches!(self.leader, Leader::Other { replica, .. } if replica == member)
    }

    fn is_held_by_all(&self, digest: &EnvelopeDigest) -> bool {
        self.announcers.bits() & !self.holders.get(digest).unwrap_or_default().bits() == 0
    }

    fn gather(&mut self, envelope: E, digest: EnvelopeDigest, now: Instant, outlet: &mut impl Outlet<E>) {
        let channel = envelope.channel().clone();
        self.gathering.add(envelope, digest, &self.traffic, now);
        self.submit_gathered_if_due(Some(&channel), now, outlet);
    }

    fn submit_gathered_if_due(&mut self, changed: Option<&ChannelId>, now: Instant, outlet: &mut impl Outlet<E>) {
        if self.gathering.is_due(changed, &self.traffic, now) {
            self.submit_gathered(now, outlet);
        }
    }

    fn submit_gathered(&mut self, now: Instant, outlet: &mut impl Outlet<E>) {
        for (digest, source) in &self.gathering.awaited {
            match self.holders.get(digest) {
                Some(holders) => {
                    for late in self.announcers.iter().filter(|member| !holders.contains(*member)) {
                        self.announcer_backoffs[late.index()].on_failed(now);
                    }
                    self.announcers = Voters::from_bits(self.announcers.bits() & holders.bits());
                }
                None => self.sources.on_missed(*source, now),
            }
        }
        let mut batch = Vec::new();
        for (envelope, digest) in self.gathering.take(now) {
            if self.recent.get(&digest) == Some(Seen::Ordered) {
                outlet.acknowledge(envelope);
            } else {
                batch.push((envelope, digest, self.holders.get(&digest).unwrap_or_default()));
            }
        }
        if let Some((_, last, _)) = batch.last() {
            self.forwarding.on_submitted(*last, now);
            outlet.submit_batch(batch);
        }
    }
}

fn latest(waiting: &Waiting<impl Envelope>) -> Instant {
    waiting.since + WAIT_MAX + timeout_for_size(&waiting.envelope)
}

fn timeout_for_size(envelope: &impl Envelope) -> Duration {
    let mib = u32::try_from(envelope.bytes() >> 20).unwrap_or(u32::MAX);
    DISPATCH_TIMEOUT_PER_MIB.saturating_mul(mib).min(DISPATCH_TIMEOUT_FOR_SIZE_MAX)
}

/// How often a frontend with waiting envelopes asks who leads, while that is unknown.
const LEADER_POLL: Duration = Duration::from_millis(5);

/// The most steps by which the followers' timeouts for a waiting envelope are staggered, so that they do not all submit
/// it. The follower with the last turn waits twice as long as the follower with the first.
const TURNS: u32 = 4;
