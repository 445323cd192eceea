//! The order in which waiting batches reach the journal. The disk thread and the simulator share it.
//!
//! A vote needs only the requests of the proposal that it is for. So it overtakes the client requests that have come
//! since, and shares its commit with few of them. Everything else keeps its place. The periodic STATUS message
//! overtakes nothing, so no request waits longer than until the next STATUS.
//!
//! Recovery does not depend on whether a request's record precedes a decision that does not name it: at a checkpoint,
//! pending requests are written again after such decisions too.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use mod_smart::{Action, Digest, Epoch, InstanceId, Message, Record, Statement};

use super::batch::Batch;
use crate::journal::limits::COMMIT_REQUESTS_BYTES_MAX;

/// The class of a batch, which decides which others it may overtake in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Requests of clients, and answers to them.
    Requests,
    /// Only the record of a decision, with no action that waits for it.
    Decision,
    /// A proposal, vote or delivery of an instance. It overtakes the waiting client requests that its instance does not
    /// order.
    Voting,
    /// Any other batch. Overtakes nothing.
    Barrier,
}

/// The batches of journal records that wait for a commit. Votes overtake the client requests that they do not need.
#[derive(Debug)]
pub struct CommitQueue<T> {
    kind_of: fn(&Batch<T>) -> Kind,
    /// The batches that the next commit takes in any case.
    due: VecDeque<Batch<T>>,
    is_urgent: bool,
    /// The waiting batches of client requests. A commit takes them after those in `due`, as far as it has room.
    requests: VecDeque<Batch<T>>,
    bytes: usize,
    /// The requests that the proposals of open instances name.
    proposed: BTreeMap<InstanceId, (Epoch, BTreeSet<Digest>)>,
    requests_bytes_max: usize,
}

impl CommitQueue<Vec<Action>> {
    /// A queue in which a commit takes along at most `requests_bytes_max` bytes of client requests that none of its
    /// other records needs. A commit for which no vote or message waits takes at least one batch of requests, however
    /// large.
    #[must_use]
    pub fn new(requests_bytes_max: usize) -> Self {
        Self::with_kinds(kind_of_actions, requests_bytes_max)
    }
}

impl Default for CommitQueue<Vec<Action>> {
    fn default() -> Self {
        Self::new(COMMIT_REQUESTS_BYTES_MAX)
    }
}

impl<T> CommitQueue<T> {
    /// A queue in which no batch overtakes another, for callers whose batches do not hold [`Action`]s that it could
    /// classify.
    pub(super) fn in_order(requests_bytes_max: usize) -> Self {
        let kind_of = |batch: &Batch<T>| match batch.records.iter().all(|it| matches!(it, Record::Body(_))) {
            true if !batch.records.is_empty() => Kind::Requests,
            _ => Kind::Barrier,
        };
        Self::with_kinds(kind_of, requests_bytes_max)
    }

    fn with_kinds(kind_of: fn(&Batch<T>) -> Kind, requests_bytes_max: usize) -> Self {
        let (due, requests, proposed) = (VecDeque::new(), VecDeque::new(), BTreeMap::new());
        Self { kind_of, due, is_urgent: false, requests, bytes: 0, proposed, requests_bytes_max }
    }

    /// Adds the next batch.
    pub fn push(&mut self, batch: Batch<T>) {
        self.bytes += body_bytes(&batch);
        let kind = (self.kind_of)(&batch);
        if kind == Kind::Requests {
            return self.requests.push_back(batch);
        }
        let needed = batch.records.iter().map(|record| self.requests_needed_by(record)).max().unwrap_or(0);
        let needed = if kind == Kind::Barrier { self.requests.len() } else { needed };
        self.due.extend(self.requests.drain(..needed));
        self.due.push_back(batch);
        self.is_urgent |= kind != Kind::Decision;
    }

    /// Takes the actions of the first batch if that has no records, and so needs no commit. Must not be called while a
    /// commit is in progress.
    pub fn pop_free(&mut self) -> Option<T> {
        let queue = if self.due.is_empty() { &mut self.requests } else { &mut self.due };
        queue.front().filter(|batch| batch.records.is_empty())?;
        let free = queue.pop_front()?;
        self.is_urgent &= !self.due.is_empty();
        Some(free.then)
    }

    /// Takes the batches of the next commit, in order. The result is empty only if the queue is.
    pub fn take_commit(&mut self) -> Vec<Batch<T>> {
        let (mut commit, mut bytes) = (Vec::from(std::mem::take(&mut self.due)), 0);
        let mut may_exceed = !std::mem::take(&mut self.is_urgent);
        let fitting = self.requests.iter().take_while(|batch| {
            bytes += body_bytes(batch);
            std::mem::take(&mut may_exceed) || bytes <= self.requests_bytes_max
        });
        let count = fitting.count();
        commit.extend(self.requests.drain(..count));
        self.bytes -= commit.iter().map(body_bytes).sum::<usize>();
        commit
    }

    /// Makes all queued batches part of the next commit.
    pub(super) fn make_all_due(&mut self) {
        self.due.append(&mut self.requests);
    }

    /// The batches that wait.
    pub fn iter(&self) -> impl Iterator<Item = &Batch<T>> {
        self.due.iter().chain(&self.requests)
    }

    /// How many batches wait, and the total size of the client requests in them.
    pub(super) fn size(&self) -> (usize, usize) {
        (self.due.len() + self.requests.len(), self.bytes)
    }

    /// Whether the next commit may be delayed to share its sync: only acknowledgements to clients wait for it, and it
    /// is not full.
    pub(super) const fn can_wait(&self) -> bool {
        !self.is_urgent && self.bytes < self.requests_bytes_max
    }

    /// How many of the oldest waiting batches of client requests must reach the journal before `record`, because they
    /// hold requests that it refers to.
    fn requests_needed_by(&mut self, record: &Record) -> usize {
        match record {
            Record::Proposed(propose) => {
                let named = propose.requests.iter().copied().collect();
                let needed = self.requests_through(&named);
                self.proposed.insert(propose.instance, (propose.epoch, named));
                needed
            }
            // A vote needs its proposal's requests too. For a batch that a leader change has carried over, they can
            // arrive between the proposal and the vote. If the proposal is unknown, the vote overtakes nothing.
            Record::Voted(vote) => match self.proposed.get(&vote.instance) {
                Some((epoch, named)) if *epoch == vote.epoch => self.requests_through(named),
                _ => self.requests.len(),
            },
            Record::Decided(decided) => {
                self.proposed.retain(|open, _| *open > decided.proof.instance());
                self.requests_through(&decided.requests.iter().copied().collect())
            }
            _ => 0,
        }
    }

    fn requests_through(&self, named: &BTreeSet<Digest>) -> usize {
        let is_named = |record: &Record| matches!(record, Record::Body(body) if named.contains(&body.digest()));
        self.requests.iter().rposition(|batch| batch.records.iter().any(is_named)).map_or(0, |last| last + 1)
    }
}

fn kind_of_actions(Batch { records, then }: &Batch<Vec<Action>>) -> Kind {
    let is_voting = |action: &Action| {
        matches!(
            action,
            Action::Sign(_, Statement::Vote(_))
                | Action::Send(_, Message::Propose(_) | Message::FetchBodies(_))
                | Action::Deliver(_)
                | Action::DeliverTentatively(_)
        )
    };
    let is_of_instance = |record: &Record| {
        matches!(record, Record::Proposed(_) | Record::Voted(_) | Record::Certified(_) | Record::Decided(_))
    };
    let are_answers = !then.is_empty() && then.iter().all(|action| matches!(action, Action::Answer(..)));
    if are_answers && records.iter().all(|record| matches!(record, Record::Body(_))) {
        Kind::Requests
    } else if then.is_empty() && matches!(records[..], [Record::Decided(_)]) {
        Kind::Decision
    } else if records.iter().all(is_of_instance) && then.iter().all(is_voting) {
        Kind::Voting
    } else {
        Kind::Barrier
    }
}

fn body_bytes<T>(batch: &Batch<T>) -> usize {
    batch.records.iter().map(|record| if let Record::Body(body) = record { body.bytes().len() } else { 0 }).sum()
}
