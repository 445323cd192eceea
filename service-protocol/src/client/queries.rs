//! A client's reads that are not ordered. Each needs the equal answers of a quorum, and is ordered otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::{ReplicaId, Time, View, Voters};

use super::Ticket;
use crate::tally::Tally;

#[derive(Default)]
pub(super) struct Queries {
    open: BTreeMap<Ticket, Query>,
    /// When each is given up.
    deadlines: BTreeSet<(Time, Ticket)>,
}

struct Query {
    operation: Bytes,
    asked: Voters,
    answers: Tally<Option<Bytes>>,
    began: Time,
    deadline: Time,
}

impl Queries {
    pub(super) fn begin(&mut self, now: Time, ticket: Ticket, operation: Bytes, asked: Voters) {
        let deadline = now.after(PATIENCE);
        self.deadlines.insert((deadline, ticket));
        self.open.insert(ticket, Query { operation, asked, answers: Tally::default(), began: now, deadline });
    }

    /// Returns the result once a quorum has given it.
    pub(super) fn on_answer(
        &mut self,
        now: Time,
        view: &View,
        member: ReplicaId,
        ticket: Ticket,
        answer: Option<Bytes>,
    ) -> Option<Bytes> {
        let query = self.open.get_mut(&ticket)?;
        self.deadlines.remove(&(query.deadline, ticket));
        let equal = query.answers.add(member, &answer);
        if answer.is_some() && view.is_quorum(equal) {
            self.open.remove(&ticket);
            return answer;
        }
        if !query.can_agree(view) {
            query.deadline = now;
        } else if view.is_all_correct(query.answers.heard()) {
            // The others may never answer. They get as long again, or a quick liar would have every read ordered.
            let taken = Duration::from_nanos(now.0.saturating_sub(query.began.0));
            query.deadline = query.deadline.min(now.after(taken.max(GRACE_MIN)));
        }
        self.deadlines.insert((query.deadline, ticket));
        None
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Gives up a query whose deadline has come.
    pub(super) fn take_due(&mut self, now: Time) -> Option<(Ticket, Bytes)> {
        self.deadline().filter(|deadline| *deadline <= now)?;
        let (_, ticket) = self.deadlines.pop_first()?;
        Some((ticket, self.open.remove(&ticket)?.operation))
    }
}

impl Query {
    /// Whether the answers that are missing could still make a quorum.
    fn can_agree(&self, view: &View) -> bool {
        let heard = self.answers.heard();
        let with_missing =
            |equal: Voters| equal.iter().chain(self.asked.iter().filter(|it| !heard.contains(*it))).collect();
        let results = self.answers.iter().filter(|(_, answer)| answer.is_some());
        let mut camps = results.map(|(_, answer)| self.answers.saying(answer)).chain([Voters::NONE]);
        camps.any(|equal| view.is_quorum(with_missing(equal)))
    }
}

/// How long a query waits for a quorum at most.
const PATIENCE: Duration = Duration::from_secs(1);

const GRACE_MIN: Duration = Duration::from_millis(2);
