//! The clients of the map. Each has a few operations in flight, and the history records when they begin and end.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mod_smart::limits::SESSIONS_MAX;
use mod_smart::{FrontendId, Request, RequestId, Sequence, SessionId, Time};
use service_protocol::client::{Client, Credentials, Output, Ticket};
use service_protocol::command::{self, Call};
use service_protocol::identity::{Caller, Introduction, Peer};
use service_protocol::membership::Membership;
use service_protocol::message::{ToClient, ToMember};
use service_protocol::outcome::Failure;

use super::World;
use super::averages::{ORDERED, UNORDERED, WRITES};
use super::happening::{Frame, Happening, Link};
use super::map::{self, ABSENT, Access, Operation};
use super::plan::{CLIENTS, NODES_MAX, key_of, place_of, places, signer};
use super::state::user::User;
use crate::clocks::TODAY_US;
use crate::queue::Place;

pub(super) const KEYS: u64 = 3;
const IN_FLIGHT_MAX: usize = 4;

impl World {
    pub(super) fn new_user(&mut self, at: usize, membership: Membership) -> User {
        let (place, mut caller) = (NODES_MAX + at, [0xca; 32]);
        caller[..8].copy_from_slice(&self.next_number().to_be_bytes());
        let peer = Peer { caller: Caller(caller), client: key_of(place) };
        // A session with the number 0 has always ended.
        let session = SessionId(if self.random.u8(..4) == 0 { 0 } else { TODAY_US });
        let introduction = Introduction::sign(peer, &signer(peer.client.0));
        let credentials = Credentials { caller: peer.caller, key: Box::new(signer(caller)), introduction, session };
        User {
            link: Link { place, peer, membership: membership.number() },
            client: Client::new(membership, credentials),
            in_flight: BTreeMap::new(),
            finished: [Time(0); 2],
            seen: BTreeMap::new(),
            unsubscribed: BTreeSet::new(),
            wake_at: Time(0),
        }
    }

    /// Begins a random operation, and plans the next.
    pub(super) fn invoke_any(&mut self, at: usize) {
        let (key, value) = (self.random.u64(..KEYS), self.next_number());
        let access = match self.random.u8(..12) {
            0..3 => Access::Put(value),
            3 => Access::Swap(self.users[at].seen.get(&key).copied().unwrap_or(ABSENT), value),
            4 => Access::Remove,
            _ => Access::Get,
        };
        self.invoke(at, key, access);
        let wait = self.plan.invoke_every.mul_f64(2.0 * self.random.f64());
        self.queue.after(self.now, wait, Happening::Invoke(at));
    }

    pub(super) fn invoke(&mut self, at: usize, key: u64, access: Access) {
        if self.users[at].in_flight.len() >= IN_FLIGHT_MAX {
            return;
        }
        let operation = Operation { id: self.next_number(), key, access };
        self.checks.on_invoked(operation);
        self.trace.say(self.now, || format!("{} invokes {operation:?}", NODES_MAX + at));
        let user = &mut self.users[at];
        user.in_flight.insert(operation.id, (operation, self.now));
        match access {
            Access::Get => user.client.query(self.now, operation.id, operation.encode()),
            _ => user.client.invoke(operation.id, command::Operation::Execute(operation.encode())),
        }
        self.poll_user(at, None);
    }

    pub(super) fn user_hears(&mut self, from: Place, link: Link, bytes: Bytes) {
        let (at, user) = (link.place - NODES_MAX, &mut self.users[link.place - NODES_MAX]);
        let member = user.client.membership().replica_of(key_of(from));
        let is_open = (link.peer, link.membership) == (user.link.peer, user.link.membership);
        let (Some(member), Ok(message), true) = (member, ToClient::decode(bytes), is_open) else { return };
        let answered = if let ToClient::Answer { id, .. } = message { Some(id) } else { None };
        user.client.on_message(self.now, member, message);
        self.poll_user(at, answered);
    }

    /// Performs a client's outputs. `answered` is the query for which it has just got an answer.
    pub(super) fn poll_user(&mut self, at: usize, answered: Option<Ticket>) {
        let mut done = Vec::new();
        for output in self.users[at].client.poll(self.now) {
            let link = self.users[at].link;
            match output {
                Output::Send(members, message) => {
                    let Some(membership) = self.memberships.get(link.membership as usize).cloned() else { return };
                    let frame = Frame::ToMember(link, message.encode());
                    for to in members.iter().filter_map(|member| place_of(&membership, member)) {
                        self.transmit(link.place, to, &frame);
                    }
                }
                Output::Done(ticket, result) => done.extend(self.on_done(at, ticket, result, answered == Some(ticket))),
                Output::Moved(next) => {
                    self.check_membership(link.place, &next);
                    let user = &mut self.users[at];
                    user.link.membership = next.number();
                    user.unsubscribed.clear();
                    next.view().replicas().for_each(|member| user.client.on_connected(member));
                    self.queue.at(self.now, Happening::UserWake(at));
                }
            }
        }
        let user = &mut self.users[at];
        let deadline = user.client.deadline();
        if user.wake_at <= self.now || deadline < user.wake_at {
            user.wake_at = deadline;
            self.queue.at(deadline, Happening::UserWake(at));
        }
        // A read right after a write is the one most likely to be stale.
        for key in done {
            let reader = self.random.usize(..CLIENTS);
            self.invoke(reader, key, Access::Get);
        }
    }

    /// Returns the key, if the operation was a write.
    fn on_done(
        &mut self,
        at: usize,
        ticket: Ticket,
        result: Result<Bytes, Failure>,
        is_unordered: bool,
    ) -> Option<u64> {
        self.trace
            .note(self.now, [2, at as u64, ticket, 0], || format!("{} gets {ticket}: {result:?}", NODES_MAX + at));
        let result = self.expect(result.map_err(|failure| format!("operation {ticket} fails: {failure}")))?;
        let user = &mut self.users[at];
        let Some((operation, began)) = user.in_flight.remove(&ticket) else {
            self.on_change_done(ticket);
            return None;
        };
        let (found, is_write) =
            (map::decode(&result).map_or(u64::MAX, |[found]| found), operation.access != Access::Get);
        user.seen.insert(operation.key, found);
        user.finished[usize::from(is_write)] = began.max(user.finished[usize::from(is_write)]);
        let moment = self.next_number();
        self.checks.on_returned(operation, moment, found);
        self.counts.note(if is_write { WRITES } else { [ORDERED, UNORDERED][usize::from(is_unordered)] });
        is_write.then_some(operation.key)
    }

    pub(super) fn is_subscribed(&self, peer: Peer, node: Place) -> bool {
        !self.users.iter().any(|user| user.link.peer == peer && user.unsubscribed.contains(&node))
    }

    pub(super) fn set_subscribed(&mut self, link: Link, node: Place, is_subscribed: bool) {
        let is_open = |user: &&mut User| (link.peer, link.membership) == (user.link.peer, user.link.membership);
        for user in self.users.iter_mut().filter(is_open) {
            _ = if is_subscribed { user.unsubscribed.remove(&node) } else { user.unsubscribed.insert(node) };
        }
    }

    /// The clients' links to this node come up or go down.
    pub(super) fn on_reachable(&mut self, place: Place, is_up: bool) {
        for (at, user) in self.users.iter_mut().enumerate() {
            user.unsubscribed.remove(&place);
            match user.client.membership().replica_of(key_of(place)) {
                Some(member) if is_up => user.client.on_connected(member),
                Some(member) => user.client.on_disconnected(member),
                None => {}
            }
            self.queue.at(self.now, Happening::UserWake(at));
        }
    }

    /// Makes the group end a client's session, as a crowd of other clients would: it opens too many in its name.
    pub(super) fn end_session(&mut self, at: usize) {
        let (link, membership) = (self.users[at].link, self.users[at].client.membership().clone());
        let (caller, introduction) = (link.peer.caller.0, Introduction::sign(link.peer, &signer(link.peer.client.0)));
        let body = Call { introduction, number: 0, repeated_since: None, operations: Vec::new() }.encode();
        // Far apart, because the client goes on just above one of them, and must not meet a late one there.
        for more in 0..SESSIONS_MAX as u64 {
            let (client, session) =
                (mod_smart::Client::Frontend(FrontendId(caller)), TODAY_US + self.now.0 + 1000 * more);
            let id = RequestId { client, session: SessionId(session), sequence: Sequence(1) };
            let request = Request { id, body: body.clone() }.seal(membership.view().group(), &signer(caller));
            let message = ToMember::Request { membership: link.membership, request: request.bytes().clone() };
            let frame = Frame::ToMember(link, message.encode());
            places(&membership).into_iter().for_each(|to| self.transmit(link.place, to, &frame));
        }
    }
}
