//! A client's ordered operations: one call (a signed batch of operations) is in flight, and later operations gather for
//! the next call.
//!
//! So under load one signature covers many operations, the operations keep their order, and a member needs to remember
//! only the last reply.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use mod_smart::{Client, FrontendId, ReplicaId, Request, RequestId, Sequence, SessionId, Time, View, Voters};

use super::credentials::Credentials;
use super::output::{Output, Ticket};
use super::pinned_reads::{End, PinnedReads};
use super::responders::{Responders, Round};
use crate::command::{Call, Operation};
use crate::identity::Caller;
use crate::limits::{CALL_BYTES_FULL, CALL_OPERATIONS_MAX};
use crate::membership::Membership;
use crate::message::ToMember;
use crate::outcome::{Failure, Outcome};
use crate::tally::Tally;

pub(super) struct Calls {
    credentials: Credentials,
    waiting: VecDeque<(Ticket, Operation)>,
    reads: PinnedReads,
    flight: Option<CallInFlight>,
    /// Whether correct members gave different replies to this client's last call (batch of operations). They store that
    /// reply, so their checkpoints differ until another call replaces it. The client therefore sends one, even if it is
    /// empty.
    has_split: bool,
    /// The number of the last call.
    number: u64,
    /// The sequence number of the last request in the current session.
    sequence: Sequence,
    /// The lowest open session that each member has reported since the current session began.
    open_sessions: Tally<SessionId>,
    /// A lower bound on how many calls (batches of operations, of all clients) the service has executed.
    executed: u64,
    responders: Responders,
    /// The members that were told to send replies only when asked.
    unsubscribed: Voters,
}

/// The batch of operations that is in flight, with the replies so far.
struct CallInFlight {
    call: Call,
    tickets: Vec<Ticket>,
    /// A lower bound on how many calls of all clients the service had executed when this call began.
    since: u64,
    /// The signed consensus request that carries this batch of operations. `None` while a new request must be signed
    /// for it.
    request: Option<Bytes>,
    round: Round,
    replies: Tally<Bytes>,
    /// The members that were sent the request individually, because they began to take requests after it was last sent
    /// to all.
    caught_up: Voters,
    resend_at: Time,
    pause: Duration,
}

impl Calls {
    pub(super) fn new(view: &View, credentials: Credentials) -> Self {
        Self {
            responders: Responders::new(view, credentials.caller),
            unsubscribed: Voters::NONE,
            credentials,
            waiting: VecDeque::new(),
            reads: PinnedReads::default(),
            flight: None,
            has_split: false,
            number: 0,
            sequence: Sequence(0),
            open_sessions: Tally::default(),
            executed: 0,
        }
    }

    pub(super) fn push(&mut self, ticket: Ticket, operation: Operation) {
        self.waiting.push_back((ticket, operation));
    }

    /// Queues a read that members answer right after they execute this client's next ordered request.
    pub(super) fn push_read(&mut self, ticket: Ticket, operation: Bytes) {
        self.reads.push(ticket, operation);
    }

    pub(super) fn on_answer(
        &mut self,
        view: &View,
        member: ReplicaId,
        id: u64,
        answer: Option<Bytes>,
    ) -> Option<Output> {
        match self.reads.on_answer(view, member, id, answer)? {
            End::Done(ticket, result) => Some(Output::Done(ticket, result)),
            End::Declined(ticket, operation) => {
                self.push(ticket, Operation::Query(operation));
                None
            }
        }
    }

    pub(super) const fn caller(&self) -> Caller {
        self.credentials.caller
    }

    pub(super) fn awaited(&self) -> Option<u64> {
        self.flight.as_ref().map(|flight| flight.call.number)
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        let of_flight =
            self.flight.iter().flat_map(|flight| flight.round.widens_at.into_iter().chain([flight.resend_at]));
        of_flight.chain(self.reads.deadline()).min()
    }

    /// Forgets that `member` was unsubscribed, because a member sends all replies on a new connection.
    pub(super) fn on_connected(&mut self, member: ReplicaId) {
        self.unsubscribed = self.unsubscribed.iter().filter(|other| *other != member).collect();
    }

    pub(super) fn on_progress(&mut self, executed: u64) {
        self.executed = self.executed.max(executed);
    }

    pub(super) fn poll(&mut self, now: Time, membership: &Membership, serving: Voters, outputs: &mut Vec<Output>) {
        // Fail the operations of a client that is not admitted only once enough members serve under the client's
        // membership. That membership may be outdated, and a later one may admit the client.
        if !membership.admits(self.credentials.introduction.client) && membership.view().is_believable(serving) {
            let sent = self.flight.take().into_iter().flat_map(|flight| flight.tickets);
            outputs.extend(sent.map(|ticket| Output::Done(ticket, Err(Failure::Forgotten))));
            let reads = self.reads.take().into_iter().map(|(ticket, _)| ticket);
            let unsent = self.waiting.drain(..).map(|(ticket, _)| ticket).chain(reads);
            outputs.extend(unsent.map(|ticket| Output::Done(ticket, Err(Failure::NotAdmitted))));
        }
        self.reads.poll(now);
        let is_call_due = !self.waiting.is_empty() || self.reads.needs_call() || self.has_split;
        if is_call_due && self.flight.is_none() && membership.view().is_believable(serving) {
            (self.flight, self.has_split) = (Some(self.gather(now, membership.view(), serving)), false);
            self.reads.pin(self.number, serving, outputs);
        }
        self.subscribe(now, membership.view(), serving, outputs);
        let Some(flight) = &mut self.flight else { return };
        if flight.request.is_none() {
            self.sequence = self.sequence.next();
            let Credentials { caller, key, session, .. } = &self.credentials;
            let id = RequestId {
                client: Client::Frontend(FrontendId(caller.0)),
                session: *session,
                sequence: self.sequence,
            };
            let request = Request { id, body: flight.call.encode() }.seal(membership.view().group(), &**key);
            // The pause before resending follows the measured latency, so that a busy group does not get each request
            // twice.
            let pause = self.responders.timeout().max(RESEND_PAUSE_MIN);
            (flight.request, flight.pause) = (Some(request.bytes().clone()), pause);
        } else if now >= flight.resend_at {
            flight.pause = (flight.pause * 2).min(RESEND_PAUSE_MAX);
        } else {
            return;
        }
        (flight.resend_at, flight.caught_up) = (now.after(flight.pause), Voters::NONE);
        self.resend(serving, membership.number(), outputs);
    }

    /// Tells members to start or stop sending replies. Only the members chosen for the request in flight should reply,
    /// and all members once those replies are late.
    fn subscribe(&mut self, now: Time, view: &View, serving: Voters, outputs: &mut Vec<Output>) {
        let Some(CallInFlight { round, call, .. }) = &mut self.flight else { return };
        if round.widens_at.is_some_and(|at| at <= now) {
            self.responders.widen(round, view.replicas().collect());
        }
        let is_spared = |member: &ReplicaId| round.widens_at.is_some() && !round.asked.contains(*member);
        let spared: Voters = view.replicas().filter(is_spared).collect();
        let leaving: Voters =
            spared.iter().filter(|it| serving.contains(*it) && self.unsubscribed.insert(*it)).collect();
        let joining: Voters = self.unsubscribed.iter().filter(|member| !spared.contains(*member)).collect();
        self.unsubscribed = self.unsubscribed.iter().filter(|member| spared.contains(*member)).collect();
        let news = [(leaving, ToMember::Unsubscribe), (joining, ToMember::Subscribe { awaited: call.number })];
        outputs
            .extend(news.into_iter().filter(|(to, _)| !to.is_empty()).map(|(to, message)| Output::Send(to, message)));
    }

    /// Sends the request in flight to a member that has announced that it takes requests, but only once between two
    /// resends to all. A faulty member can repeat that announcement without end, and the request may be large.
    pub(super) fn on_serving(&mut self, member: ReplicaId, membership: u64, outputs: &mut Vec<Output>) {
        if self.flight.as_mut().is_some_and(|flight| flight.caught_up.insert(member)) {
            self.resend([member].into_iter().collect(), membership, outputs);
        }
    }

    /// Sends the request in flight, also to members that have replied: their answers may be needed to learn that the
    /// session has ended.
    fn resend(&self, members: Voters, membership: u64, outputs: &mut Vec<Output>) {
        if let Some(CallInFlight { request: Some(request), .. }) = &self.flight {
            outputs.push(Output::Send(members, ToMember::Request { membership, request: request.clone() }));
        }
    }

    fn gather(&mut self, now: Time, view: &View, serving: Voters) -> CallInFlight {
        let (mut tickets, mut operations, mut bytes) = (Vec::new(), Vec::new(), 0);
        while bytes < CALL_BYTES_FULL
            && tickets.len() < CALL_OPERATIONS_MAX
            && let Some((ticket, operation)) = self.waiting.pop_front()
        {
            bytes += operation.bytes();
            tickets.push(ticket);
            operations.push(operation);
        }
        self.number += 1;
        let introduction = self.credentials.introduction;
        let call = Call { introduction, number: self.number, repeated_since: None, operations };
        let (since, replies) = (self.executed, Tally::default());
        let round = self.responders.begin(now, serving, |members| view.is_believable(members));
        let (caught_up, pause) = (Voters::NONE, RESEND_PAUSE_MIN);
        CallInFlight { call, tickets, since, request: None, round, replies, caught_up, resend_at: now, pause }
    }

    pub(super) fn on_reply(
        &mut self,
        now: Time,
        view: &View,
        member: ReplicaId,
        number: u64,
        outcome: Bytes,
        outputs: &mut Vec<Output>,
    ) {
        let is_believed = |flight: &mut CallInFlight| {
            flight.call.number == number && view.is_believable(flight.replies.add(member, &outcome))
        };
        let believed = self.flight.take_if(is_believed);
        self.has_split |=
            believed.is_none() && self.flight.as_ref().is_some_and(|flight| flight.replies.is_split(view));
        let ended = believed.or_else(|| self.flight.take_if(|_| self.has_split));
        let Some(CallInFlight { call, tickets, round, replies, .. }) = ended else {
            let differs = |flight: &&mut CallInFlight| flight.replies.iter().any(|(_, other)| *other != outcome);
            if let Some(flight) = self.flight.as_mut().filter(|flight| flight.call.number == number).filter(differs) {
                flight.round.widens_at = flight.round.widens_at.map(|_| now);
            }
            return;
        };
        self.responders.on_result(now, &round, replies.saying(&outcome));
        self.reads.on_call_ended(now);
        // The operations were sent in several requests, and the reply may be to an earlier one. If no member has the
        // last request, the session's sequence numbers have a gap that would block later requests. So begin a new
        // session.
        if call.repeated_since.is_some() {
            self.credentials.session = self.credentials.session.next();
            self.begin_session();
        }
        let results = match Outcome::decode(outcome) {
            _ if self.has_split => agreed_parts(view, &replies, tickets.len()),
            Ok(Outcome::Results(results)) => results,
            Ok(Outcome::Forgotten) | Err(_) => vec![Err(Failure::Forgotten); tickets.len()],
        };
        let mut rest = tickets.into_iter().zip(call.operations);
        outputs.extend(results.into_iter().zip(&mut rest).map(|(result, (ticket, _))| Output::Done(ticket, result)));
        rest.rev().for_each(|unexecuted| self.waiting.push_front(unexecuted));
    }

    pub(super) fn on_session_ended(&mut self, view: &View, member: ReplicaId, lowest: SessionId) {
        self.open_sessions.add(member, &lowest);
        let lowest = view.highest_believable(self.open_sessions.iter()).copied();
        if let Some(lowest) = lowest.filter(|lowest| *lowest > self.credentials.session) {
            self.credentials.session = lowest;
            self.begin_session();
        }
    }

    pub(super) fn on_moved(&mut self, now: Time, view: &View) {
        // Cap the session number, because one that the old membership's group has demanded may be too high for the new
        // group.
        self.credentials.session = self.credentials.session.min(SessionId(mod_smart::limits::SESSION_LEAP_MAX));
        self.begin_session();
        // The reads that wait for an ordered request start again, because their answers so far came from the old
        // members.
        self.reads.take().into_iter().for_each(|(ticket, operation)| self.reads.push(ticket, operation));
        (self.responders, self.unsubscribed) = (Responders::new(view, self.credentials.caller), Voters::NONE);
        if let Some(flight) = &mut self.flight {
            (flight.round, flight.replies) = (self.responders.begin(now, Voters::NONE, |_| true), Tally::default());
        }
    }

    /// Starts a new session. The batch of operations in flight gets a new request and is marked as repeated, because
    /// its old request will not be executed any more, and may have been already.
    fn begin_session(&mut self) {
        (self.sequence, self.open_sessions) = (Sequence(0), Tally::default());
        if let Some(flight) = &mut self.flight {
            (flight.request, flight.call.repeated_since) = (None, Some(flight.since));
        }
    }
}

/// The result of each operation in a batch to which the members gave different replies. Each result is compared
/// separately, so that a disagreement about one operation does not fail the others.
fn agreed_parts(view: &View, replies: &Tally<Bytes>, operations: usize) -> Vec<Result<Bytes, Failure>> {
    let decode = |(member, reply): (ReplicaId, &Bytes)| match Outcome::decode(reply.clone()) {
        Ok(Outcome::Results(results)) => Some((member, results)),
        _ => None,
    };
    let replies: Vec<_> = replies.iter().filter_map(decode).collect();
    let agreed = |index: usize| {
        let mut tally = Tally::default();
        let mut said = replies.iter().filter_map(|(member, results)| Some((*member, results.get(index)?)));
        let believed = said.find(|(member, result)| view.is_believable(tally.add(*member, result)));
        believed.map_or(Err(Failure::Disagreement), |(_, result)| result.clone())
    };
    (0..operations).map(agreed).collect()
}

const RESEND_PAUSE_MIN: Duration = Duration::from_millis(500);
const RESEND_PAUSE_MAX: Duration = Duration::from_secs(4);
