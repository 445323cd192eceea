//! The client's side of the protocol: sends operations to the members, and accepts a result that enough of them return.

mod calls;
mod credentials;
mod output;
mod pinned_reads;
mod queries;
mod responders;

use std::time::Duration;

use bytes::Bytes;
use mod_smart::{ReplicaId, Time, Voters};

use self::calls::Calls;
pub use self::credentials::Credentials;
pub use self::output::{Output, Ticket};
use self::queries::Queries;
use crate::command::Operation;
use crate::limits::OPERATION_BYTES_MAX;
use crate::membership::Membership;
use crate::message::{Status, ToClient, ToMember};
use crate::outcome::Failure;
use crate::pinned;
use crate::succession::Successor;
use crate::tally::Tally;

/// The state machine of a client, without I/O. After any inputs, the code that owns the connections calls
/// [`Client::poll`].
pub struct Client {
    membership: Membership,
    successor: Successor,
    /// The members that have reported that they take requests, over a link that is still up.
    serving: Voters,
    /// How many calls (signed batches of operations, of all clients) each member has reported as executed.
    progress: Tally<u64>,
    calls: Calls,
    queries: Queries,
    ping_due: Time,
    /// The number of the call (batch of operations) that was in flight when a ping was last due. If the same call is in
    /// flight at the next ping, it counts as stuck.
    awaited_before: Option<u64>,
    pings_spared: u32,
    outputs: Vec<Output>,
}

impl Client {
    /// A client that uses this membership until it learns of a later one.
    #[must_use]
    pub fn new(membership: Membership, credentials: Credentials) -> Self {
        Self {
            successor: Successor::of(membership.clone()),
            serving: Voters::NONE,
            progress: Tally::default(),
            queries: Queries::new(membership.view(), credentials.caller),
            calls: Calls::new(membership.view(), credentials),
            membership,
            ping_due: Time(0),
            awaited_before: None,
            pings_spared: 0,
            outputs: Vec::new(),
        }
    }

    /// The newest membership that this client knows.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The members that are connected and have reported that they take requests.
    #[must_use]
    pub const fn serving(&self) -> Voters {
        self.serving
    }

    /// Queues an operation to be ordered. One client's operations are executed in the order of its `invoke` calls. The
    /// queue has no limit, so the user of this method must bound their total size.
    pub fn invoke(&mut self, ticket: Ticket, operation: Operation) {
        match &operation {
            Operation::Execute(bytes) | Operation::Query(bytes) if bytes.len() > OPERATION_BYTES_MAX => {
                self.outputs.push(Output::Done(ticket, Err(Failure::OperationTooLarge)));
            }
            _ => self.calls.push(ticket, operation),
        }
    }

    /// Reads without ordering. If no quorum gives equal answers, the read is repeated as a pinned read, which members
    /// answer right after they execute this client's next ordered request.
    pub fn query(&mut self, now: Time, ticket: Ticket, operation: Bytes) {
        if operation.len() > OPERATION_BYTES_MAX {
            return self.outputs.push(Output::Done(ticket, Err(Failure::OperationTooLarge)));
        }
        if !self.membership.view().is_quorum(self.serving) {
            return self.calls.push_read(ticket, operation);
        }
        let membership = self.membership.number();
        let asked = self.queries.begin(now, self.membership.view(), self.serving, ticket, operation.clone());
        self.outputs.push(Output::Send(asked, ToMember::Query { membership, id: ticket, operation }));
    }

    /// Reports that a link to this member has come up, and that [`ToMember::Hello`] was sent on it.
    pub fn on_connected(&mut self, member: ReplicaId) {
        self.on_disconnected(member);
        self.calls.on_connected(member);
        self.ping([member].into_iter().collect());
    }

    /// The link to this member is down.
    pub fn on_disconnected(&mut self, member: ReplicaId) {
        self.serving = self.serving.iter().filter(|other| *other != member).collect();
    }

    /// Takes a message of a member.
    pub fn on_message(&mut self, now: Time, member: ReplicaId, message: ToClient) {
        let (view, number) = (self.membership.view(), self.membership.number());
        match message {
            ToClient::Status(status) if status.membership == number => self.on_status(now, member, &status),
            ToClient::Reply { number, outcome } => {
                self.calls.on_reply(now, view, member, number, outcome, &mut self.outputs);
            }
            ToClient::SessionEnded { membership, lowest } if membership == number => {
                self.calls.on_session_ended(view, member, lowest);
            }
            ToClient::Answer { id, result } if pinned::unmarked(id).is_some() => {
                self.outputs.extend(self.calls.on_answer(view, member, id, result));
            }
            ToClient::Answer { id, result } => {
                let believed = self.queries.on_answer(now, view, member, id, result);
                self.outputs.extend(believed.map(|result| Output::Done(id, Ok(result))));
            }
            _ => {}
        }
    }

    /// Advances the timers, and returns the actions to perform, in order.
    pub fn poll(&mut self, now: Time) -> Vec<Output> {
        for (ticket, operation) in self.queries.poll(now, &self.membership, self.serving, &mut self.outputs) {
            self.calls.push_read(ticket, operation);
        }
        self.calls.poll(now, &self.membership, self.serving, &mut self.outputs);
        if now >= self.ping_due {
            self.ping_due = now.after(PING_INTERVAL);
            self.ping_if_needed();
        }
        std::mem::take(&mut self.outputs)
    }

    /// When [`Self::poll`] is due without any input.
    #[must_use]
    pub fn deadline(&self) -> Time {
        [self.calls.deadline(), self.queries.deadline()].into_iter().flatten().fold(self.ping_due, Time::min)
    }

    /// Asks members for their status. A member announces changes of its status by itself, so one that takes requests is
    /// seldom pinged, unless this client's ordered request is stuck.
    fn ping_if_needed(&mut self) {
        let awaited = self.calls.awaited();
        let is_stuck = std::mem::replace(&mut self.awaited_before, awaited) == awaited && awaited.is_some();
        let are_all_due = is_stuck || self.pings_spared >= PINGS_SPARED_MAX;
        self.pings_spared = if are_all_due { 0 } else { self.pings_spared + 1 };
        let members = self.membership.view().replicas();
        let due: Voters = members.filter(|member| are_all_due || !self.serving.contains(*member)).collect();
        if !due.is_empty() {
            self.ping(due);
        }
    }

    fn ping(&mut self, members: Voters) {
        let ping = ToMember::Ping { membership: self.membership.number(), awaited: self.calls.awaited() };
        self.outputs.push(Output::Send(members, ping));
    }

    fn on_status(&mut self, now: Time, member: ReplicaId, status: &Status) {
        self.progress.add(member, &status.calls);
        let executed = self.membership.view().highest_believable(self.progress.iter());
        self.calls.on_progress(executed.copied().unwrap_or_default());
        if let Some(next) = self.successor.on_status(member, status) {
            self.move_to(now, next);
        } else if !status.is_serving {
            self.on_disconnected(member);
        } else if self.serving.insert(member) {
            self.calls.on_serving(member, self.membership.number(), &mut self.outputs);
        }
    }

    fn move_to(&mut self, now: Time, next: Membership) {
        (self.successor, self.serving, self.progress) = (Successor::of(next.clone()), Voters::NONE, Tally::default());
        self.membership = next.clone();
        self.calls.on_moved(now, next.view());
        // The open queries start again, because their answers so far came from the old members.
        let queries = std::mem::replace(&mut self.queries, Queries::new(next.view(), self.calls.caller()));
        for (ticket, operation) in queries.into_open() {
            self.calls.push_read(ticket, operation);
        }
        self.outputs.push(Output::Moved(next));
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("membership", &self.membership.number()).finish_non_exhaustive()
    }
}

/// How often a client asks a member for its status, if the member takes no requests or the client's ordered request is
/// stuck.
pub const PING_INTERVAL: Duration = Duration::from_secs(1);

/// How many pings to a serving member are skipped after each one that is sent. A link that stays silent much longer is
/// broken.
const PINGS_SPARED_MAX: u32 = 4;
