//! A client's [pinned reads](crate::pinned), which members answer right after they execute one of the client's calls
//! (ordered batches of operations). Each read needs `f + 1` equal answers, and is repeated with another call otherwise.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::{ReplicaId, Time, View, Voters};

use super::output::{Output, Ticket};
use crate::limits::{CALL_BYTES_FULL, CALL_OPERATIONS_MAX};
use crate::message::ToMember;
use crate::outcome::Failure;
use crate::pinned::marked;
use crate::tally::Tally;

#[derive(Default)]
pub(super) struct PinnedReads {
    waiting: VecDeque<(Ticket, Bytes)>,
    /// The reads that await answers, by id. Ids rise in the order of sending.
    open: BTreeMap<u64, Read>,
    last_id: u64,
}

struct Read {
    ticket: Ticket,
    operation: Bytes,
    answers: Tally<Bytes>,
    declined: Voters,
    /// When the read times out and is sent again. Set once the ordered request that the read waits for has ended,
    /// because a member that executed that request before it got the read never answers.
    deadline: Option<Time>,
}

/// How a read that was tied to an ordered request has ended.
pub(super) enum End {
    Done(Ticket, Result<Bytes, Failure>),
    /// A correct member has declined the read, so the client must send it as an ordered operation.
    Declined(Ticket, Bytes),
}

impl PinnedReads {
    pub(super) fn push(&mut self, ticket: Ticket, operation: Bytes) {
        self.waiting.push_back((ticket, operation));
    }

    pub(super) fn needs_call(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Sends the waiting reads, to be answered once the call (ordered batch of operations) with the number `call` is
    /// executed. That call is about to be sent. At most as many reads go out as one call could hold.
    pub(super) fn pin(&mut self, call: u64, members: Voters, outputs: &mut Vec<Output>) {
        let (first_id, mut bytes) = (self.last_id, 0);
        while bytes < CALL_BYTES_FULL
            && self.last_id - first_id < CALL_OPERATIONS_MAX as u64
            && let Some((ticket, operation)) = self.waiting.pop_front()
        {
            (self.last_id, bytes) = (self.last_id + 1, bytes + operation.len());
            let id = marked(self.last_id);
            let query = ToMember::Query { membership: marked(call), id, operation: operation.clone() };
            outputs.push(Output::Send(members, query));
            let (answers, declined) = (Tally::default(), Voters::NONE);
            self.open.insert(id, Read { ticket, operation, answers, declined, deadline: None });
        }
    }

    pub(super) fn on_call_ended(&mut self, now: Time) {
        let of_that_call = self.open.values_mut().rev().take_while(|read| read.deadline.is_none());
        of_that_call.for_each(|read| read.deadline = Some(now.after(TIMEOUT)));
    }

    pub(super) fn on_answer(&mut self, view: &View, member: ReplicaId, id: u64, answer: Option<Bytes>) -> Option<End> {
        let read = self.open.get_mut(&id)?;
        let end = match answer {
            Some(answer) if view.is_believable(read.answers.add(member, &answer)) => End::Done(read.ticket, Ok(answer)),
            Some(_) if read.answers.is_split(view) => End::Done(read.ticket, Err(Failure::Disagreement)),
            None if read.declined.insert(member) && view.is_believable(read.declined) => {
                End::Declined(read.ticket, read.operation.clone())
            }
            _ => return None,
        };
        self.open.remove(&id);
        Some(end)
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.open.values().next()?.deadline
    }

    /// Queues the reads that have timed out, so that they are sent again with the client's next ordered request.
    pub(super) fn poll(&mut self, now: Time) {
        while self.deadline().is_some_and(|deadline| deadline <= now)
            && let Some((_, read)) = self.open.pop_first()
        {
            self.push(read.ticket, read.operation);
        }
    }

    /// Removes and returns all reads, open or waiting.
    pub(super) fn take(&mut self) -> Vec<(Ticket, Bytes)> {
        let open = std::mem::take(&mut self.open).into_values().map(|read| (read.ticket, read.operation));
        open.chain(self.waiting.drain(..)).collect()
    }
}

/// How long the answers to a read may take after the replies to the ordered request to which the read is pinned.
const TIMEOUT: Duration = Duration::from_secs(1);
