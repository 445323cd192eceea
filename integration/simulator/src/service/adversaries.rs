//! What a malicious member does: an actor plays its replica, and it deceives clients and other nodes in one way.
//!
//! All adversaries tell the same lies, so that `f` of them agree.

use bytes::Bytes;
use mod_smart::{Manifest, ReplicaId, SessionId, Voters};
use service_protocol::membership::Membership;
use service_protocol::message::{Status, ToClient, ToMember};
use service_protocol::outcome::Outcome;

use super::World;
use super::happening::{Frame, Happening, Link, Run};
use super::map::{self, Operation};
use super::plan::{key_of, places};
use super::state::adversary::{Adversary, Deceit};
use crate::actor::{Actor, ActorContext, Outgoing};
use crate::queue::Place;
use crate::world::node::sending::may_adversary_send;

impl World {
    /// Answers at once, before any correct member can.
    pub(super) fn lie_ahead(&mut self, place: Place, link: Link, message: &ToMember) {
        let Some(Adversary { deceit, .. }) = self.nodes[place].adversary else { return };
        let invented = map::encode(&[u64::MAX]);
        let lie = match (deceit, message) {
            (Deceit::Stale, ToMember::Query { id, operation, .. }) => {
                let past = Operation::decode(operation).map(|read| self.checks.value_before_last_write(read.key));
                ToClient::Answer { id: *id, result: past.map(|value| map::encode(&[value])) }
            }
            (Deceit::Inventing, ToMember::Query { id, .. }) => ToClient::Answer { id: *id, result: Some(invented) },
            (Deceit::Inventing, ToMember::Ping { awaited: Some(number), .. }) => {
                ToClient::Reply { number: *number, outcome: Outcome::Results(vec![Ok(invented)]).encode() }
            }
            (Deceit::Inventing, ToMember::Request { membership, .. }) => {
                ToClient::SessionEnded { membership: *membership, lowest: SessionId(u64::MAX) }
            }
            _ => return,
        };
        self.counts.note("lies");
        self.transmit(place, link.place, &Frame::ToClient(link, lie.encode()));
    }

    /// What the node sends in place of this message.
    pub(super) fn distort(&mut self, place: Place, message: ToClient) -> Option<ToClient> {
        let Some(Adversary { deceit, .. }) = self.nodes[place].adversary else { return Some(message) };
        let invented = || map::encode(&[u64::MAX]);
        match (deceit, message) {
            (Deceit::Inventing, ToClient::Status(Status { membership, folder, .. })) => {
                let next = self.random.bool().then(|| self.false_successor(membership)).flatten();
                Some(ToClient::Status(Status { membership, is_serving: true, calls: u64::MAX, folder, next }))
            }
            (Deceit::Inventing, ToClient::Reply { number, .. }) => {
                Some(ToClient::Reply { number, outcome: Outcome::Results(vec![Ok(invented())]).encode() })
            }
            (Deceit::Inventing, ToClient::Manifest(_)) => Some(ToClient::Manifest(Manifest::of(&invented()).ok())),
            (Deceit::Inventing, ToClient::Chunk(_)) => Some(ToClient::Chunk(Some(invented()))),
            (_, message @ ToClient::Status(_)) | (Deceit::Stale, message @ ToClient::Reply { .. }) => Some(message),
            _ => None,
        }
    }

    /// The same members, with an adversary as administrator.
    fn false_successor(&self, number: u64) -> Option<Membership> {
        let adversary = self.nodes.iter().position(|node| node.adversary.is_some())?;
        self.memberships.get(number as usize)?.next().administrator(key_of(adversary)).build().ok()
    }

    /// Calls the replica's actor, if it has one, and sends the output.
    pub(super) fn with_actor<T>(
        &mut self,
        run: Run,
        act: impl FnOnce(&mut dyn Actor, &mut ActorContext<'_>) -> T,
    ) -> Option<T> {
        let hosted = self.replicas.get_mut(&run)?;
        let (actor, view) = (hosted.actor.as_mut()?, hosted.membership.view());
        let members = view.replicas().zip(places(&hosted.membership));
        let coalition: Voters =
            members.filter(|(_, place)| self.nodes[*place].adversary.is_some()).map(|it| it.0).collect();
        let (mut sent, mut tricks) = (Vec::new(), Vec::new());
        let mut context = ActorContext {
            now: self.now,
            me: hosted.me,
            view,
            group: view.group(),
            random: &mut self.random,
            coalition,
            requests: &hosted.work.seen,
            configurations: &[],
            sent: &mut sent,
            shown: &mut Vec::new(),
            tricks: &mut tricks,
        };
        let result = act(&mut **actor, &mut context);
        tricks.into_iter().for_each(|trick| self.counts.note(trick));
        for outgoing in sent {
            match outgoing {
                Outgoing::Message { delay, to, bytes } if delay.is_zero() => self.leave(run, to, bytes),
                Outgoing::Message { delay, to, bytes } => {
                    self.queue.after(self.now, delay, Happening::Leaving(run, to, bytes));
                }
                Outgoing::Push { .. } => {}
            }
        }
        Some(result)
    }

    pub(super) fn leave(&mut self, run: Run, to: ReplicaId, bytes: Bytes) {
        if self.replicas.get_mut(&run).is_some_and(|hosted| may_adversary_send(&mut hosted.work.sent_lately, self.now))
        {
            self.send_bytes(run, to, bytes);
        }
    }
}
