//! A client's unordered reads. Each needs equal answers from a quorum. Otherwise it is repeated as a pinned read, which
//! members answer right after they execute the client's next ordered request.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::{ReplicaId, Time, View, Voters};

use super::output::{Output, Ticket};
use super::responders::{Responders, Round};
use crate::identity::Caller;
use crate::membership::Membership;
use crate::message::ToMember;
use crate::tally::Tally;

pub(super) struct Queries {
    open: BTreeMap<Ticket, Query>,
    /// When each open query is sent to further members, or is given up.
    deadlines: BTreeSet<(Time, Ticket)>,
    responders: Responders,
}

struct Query {
    operation: Bytes,
    round: Round,
    answers: Tally<Option<Bytes>>,
    deadline: Time,
}

impl Queries {
    pub(super) fn new(view: &View, caller: Caller) -> Self {
        Self { open: BTreeMap::new(), deadlines: BTreeSet::new(), responders: Responders::new(view, caller) }
    }

    /// Opens a query, and returns the members to ask.
    pub(super) fn begin(
        &mut self,
        now: Time,
        view: &View,
        serving: Voters,
        ticket: Ticket,
        operation: Bytes,
    ) -> Voters {
        let round = self.responders.begin(now, serving, |members| view.is_quorum(members));
        let deadline = round.widens_at.unwrap_or(now.after(TIMEOUT));
        self.deadlines.insert((deadline, ticket));
        self.open.insert(ticket, Query { operation, round, answers: Tally::default(), deadline });
        round.asked
    }

    /// Counts a member's answer to a query. Returns the result once a quorum has given equal answers.
    pub(super) fn on_answer(
        &mut self,
        now: Time,
        view: &View,
        member: ReplicaId,
        ticket: Ticket,
        answer: Option<Bytes>,
    ) -> Option<Bytes> {
        let query = self.open.get_mut(&ticket)?;
        let equal = query.answers.add(member, &answer);
        if answer.is_some() && view.is_quorum(equal) {
            self.responders.on_result(now, &query.round, equal);
            self.deadlines.remove(&(query.deadline, ticket));
            self.open.remove(&ticket);
            return answer;
        }
        let deadline = query.deadline.min(query.wait_until(now, view));
        if deadline < query.deadline {
            self.deadlines.remove(&(query.deadline, ticket));
            self.deadlines.insert((deadline, ticket));
            query.deadline = deadline;
        }
        None
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Sends the queries whose deadline has passed to the members not yet asked. Returns the queries that no quorum has
    /// answered alike, which the client repeats together with an ordered request.
    pub(super) fn poll(
        &mut self,
        now: Time,
        membership: &Membership,
        serving: Voters,
        outputs: &mut Vec<Output>,
    ) -> Vec<(Ticket, Bytes)> {
        let mut given_up = Vec::new();
        while self.deadline().is_some_and(|deadline| deadline <= now)
            && let Some((_, id)) = self.deadlines.pop_first()
            && let Some(mut query) = self.open.remove(&id)
        {
            let was_narrow = query.round.widens_at.is_some();
            let others = self.responders.widen(&mut query.round, serving);
            query.deadline = query.wait_until(now, membership.view());
            if !was_narrow || query.deadline <= now {
                given_up.push((id, query.operation));
                continue;
            }
            let operation = query.operation.clone();
            outputs.push(Output::Send(others, ToMember::Query { membership: membership.number(), id, operation }));
            self.deadlines.insert((query.deadline, id));
            self.open.insert(id, query);
        }
        given_up
    }

    /// Abandons all open queries, and returns them so that they can be sent again.
    pub(super) fn into_open(self) -> impl Iterator<Item = (Ticket, Bytes)> {
        self.open.into_iter().map(|(ticket, query)| (ticket, query.operation))
    }
}

impl Query {
    /// Until when the answers that this query still lacks are worth waiting for.
    fn wait_until(&self, now: Time, view: &View) -> Time {
        if !self.can_agree(view) {
            now
        } else if view.is_all_correct(self.answers.heard()) {
            // The remaining members may never answer. They get as long as the query has taken so far. Otherwise a
            // Byzantine member that quickly gives wrong answers could force every read onto the slower, ordered path.
            now.after(self.round.taken(now).max(GRACE_MIN))
        } else {
            now.after(TIMEOUT)
        }
    }

    /// Whether the answers that are missing could still make a quorum.
    fn can_agree(&self, view: &View) -> bool {
        let heard = self.answers.heard();
        let with_missing =
            |equal: Voters| equal.iter().chain(self.round.asked.iter().filter(|it| !heard.contains(*it))).collect();
        let results = self.answers.iter().filter(|(_, answer)| answer.is_some());
        let mut groups = results.map(|(_, answer)| self.answers.saying(answer)).chain([Voters::NONE]);
        groups.any(|equal| view.is_quorum(with_missing(equal)))
    }
}

/// How long a query waits for a quorum at most, once all members are asked.
const TIMEOUT: Duration = Duration::from_secs(1);

const GRACE_MIN: Duration = Duration::from_millis(2);
