//! A client's ordered operations: one call is under way, and the others gather for the next.
//!
//! So one signature covers many operations under load, they keep their order, and a member needs only the last reply.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use mod_smart::{Client, FrontendId, ReplicaId, Request, RequestId, Sequence, SessionId, Time, View, Voters};

use super::responders::{Responders, Round};
use super::{Credentials, Output, Ticket};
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
    flight: Option<Flight>,
    /// The number of the last call.
    number: u64,
    /// The last request of the present session.
    sequence: Sequence,
    /// The lowest session that each member has named as open since the present one began.
    open_sessions: Tally<SessionId>,
    /// How many calls the service has executed at least.
    executed: u64,
    responders: Responders,
    /// The members that were told to send replies only when asked.
    unsubscribed: Voters,
}

/// The call that is under way.
struct Flight {
    call: Call,
    tickets: Vec<Ticket>,
    /// [`Calls::executed`] when it began.
    since: u64,
    /// `None` while it needs a new one.
    request: Option<Bytes>,
    round: Round,
    replies: Tally<Bytes>,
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
            flight: None,
            number: 0,
            sequence: Sequence(0),
            open_sessions: Tally::default(),
            executed: 0,
        }
    }

    pub(super) fn push(&mut self, ticket: Ticket, operation: Operation) {
        self.waiting.push_back((ticket, operation));
    }

    pub(super) const fn caller(&self) -> Caller {
        self.credentials.caller
    }

    pub(super) fn awaited(&self) -> Option<u64> {
        self.flight.as_ref().map(|flight| flight.call.number)
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.flight
            .as_ref()
            .map(|flight| flight.round.widens_at.map_or(flight.resend_at, |at| at.min(flight.resend_at)))
    }

    /// A new connection gets all replies.
    pub(super) fn on_connected(&mut self, member: ReplicaId) {
        self.unsubscribed = self.unsubscribed.iter().filter(|other| *other != member).collect();
    }

    pub(super) fn on_progress(&mut self, executed: u64) {
        self.executed = self.executed.max(executed);
    }

    pub(super) fn poll(&mut self, now: Time, membership: &Membership, serving: Voters, outputs: &mut Vec<Output>) {
        // Until a member serves under it, this membership may be an old one that a later one corrects.
        if !membership.admits(self.credentials.introduction.client) && membership.view().is_believable(serving) {
            let sent = self.flight.take().into_iter().flat_map(|flight| flight.tickets);
            outputs.extend(sent.map(|ticket| Output::Done(ticket, Err(Failure::Forgotten))));
            outputs.extend(self.waiting.drain(..).map(|(ticket, _)| Output::Done(ticket, Err(Failure::NotAdmitted))));
        }
        if self.flight.is_none() && membership.view().is_believable(serving) {
            self.flight = self.gather(now, membership.view(), serving);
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
            // A busy group must not get each request twice.
            let pause = self.responders.patience().max(RESEND_PAUSE_MIN);
            (flight.request, flight.pause) = (Some(request.bytes().clone()), pause);
        } else if now >= flight.resend_at {
            flight.pause = (flight.pause * 2).min(RESEND_PAUSE_MAX);
        } else {
            return;
        }
        flight.resend_at = now.after(flight.pause);
        self.resend(serving, membership.number(), outputs);
    }

    /// Tells the members whose part changes with this call, or because its replies are late.
    fn subscribe(&mut self, now: Time, view: &View, serving: Voters, outputs: &mut Vec<Output>) {
        let Some(Flight { round, call, .. }) = &mut self.flight else { return };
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

    /// Sends the request, also to members that have replied: it may take them to say that the session has ended.
    pub(super) fn resend(&self, members: Voters, membership: u64, outputs: &mut Vec<Output>) {
        if let Some(Flight { request: Some(request), .. }) = &self.flight {
            outputs.push(Output::Send(members, ToMember::Request { membership, request: request.clone() }));
        }
    }

    fn gather(&mut self, now: Time, view: &View, serving: Voters) -> Option<Flight> {
        let (mut tickets, mut operations, mut bytes) = (Vec::new(), Vec::new(), 0);
        while bytes < CALL_BYTES_FULL
            && tickets.len() < CALL_OPERATIONS_MAX
            && let Some((ticket, operation)) = self.waiting.pop_front()
        {
            bytes += operation.bytes();
            tickets.push(ticket);
            operations.push(operation);
        }
        if tickets.is_empty() {
            return None;
        }
        self.number += 1;
        let introduction = self.credentials.introduction;
        let call = Call { introduction, number: self.number, repeated_since: None, operations };
        let (since, replies) = (self.executed, Tally::default());
        let round = self.responders.begin(now, serving, |members| view.is_believable(members));
        Some(Flight { call, tickets, since, request: None, round, replies, resend_at: now, pause: RESEND_PAUSE_MIN })
    }

    pub(super) fn on_reply(
        &mut self,
        now: Time,
        view: &View,
        member: ReplicaId,
        (number, outcome): (u64, Bytes),
        outputs: &mut Vec<Output>,
    ) {
        let is_believed = |flight: &mut Flight| {
            flight.call.number == number && view.is_believable(flight.replies.add(member, &outcome))
        };
        let Some(Flight { call, tickets, round, replies, .. }) = self.flight.take_if(is_believed) else {
            let differs = |flight: &&mut Flight| flight.replies.iter().any(|(_, other)| *other != outcome);
            if let Some(flight) = self.flight.as_mut().filter(|flight| flight.call.number == number).filter(differs) {
                flight.round.widens_at = flight.round.widens_at.map(|_| now);
            }
            return;
        };
        self.responders.on_result(now, &round, replies.saying(&outcome));
        // This may be the reply to an earlier request. If no member has the last one, the session has a gap at which
        // its window would stop.
        if call.repeated_since.is_some() {
            self.credentials.session = self.credentials.session.next();
            self.begin_session();
        }
        let results = match Outcome::decode(outcome) {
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
        // A number that the old group has demanded may be too high for the new one.
        self.credentials.session = self.credentials.session.min(SessionId(mod_smart::limits::SESSION_LEAP_MAX));
        self.begin_session();
        (self.responders, self.unsubscribed) = (Responders::new(view, self.credentials.caller), Voters::NONE);
        if let Some(flight) = &mut self.flight {
            (flight.round, flight.replies) = (self.responders.begin(now, Voters::NONE, |_| true), Tally::default());
        }
    }

    /// The request that is under way will not be executed any more, and may have been already.
    fn begin_session(&mut self) {
        (self.sequence, self.open_sessions) = (Sequence(0), Tally::default());
        if let Some(flight) = &mut self.flight {
            (flight.request, flight.call.repeated_since) = (None, Some(flight.since));
        }
    }
}

const RESEND_PAUSE_MIN: Duration = Duration::from_millis(500);
const RESEND_PAUSE_MAX: Duration = Duration::from_secs(4);
