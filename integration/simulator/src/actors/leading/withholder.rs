//! *Attack.* Proposes digests of requests whose bodies it gives to no replica, or to only one. It also ignores fetches
//! for bodies and batches that it holds.
//!
//! *Defence.* A WRITE asserts that every body is durable at its sender, so an unavailable batch gets no certificate,
//! and its proposer times out like a silent leader. A quorum holds every certified batch, and `f + 1` of its members
//! will serve it.

use std::collections::BTreeMap;

use mod_smart::limits::SESSION_LEAP_MAX;
use mod_smart::message::Propose;
use mod_smart::{
    Client, Digest, Epoch, InstanceId, Message, ReplicaId, Request, RequestId, Sealed, Sequence, SessionId,
};

use crate::actor::{Actor, ActorContext};

#[derive(Debug, Default)]
struct Withholder {
    /// The requests of its own that it has put into batches.
    own: BTreeMap<(InstanceId, Epoch), Sealed<Request>>,
    sequence: u64,
    /// How many replicas get the body.
    gives_to: usize,
}

/// Own requests that are remembered.
const OWN_MAX: usize = 32;

pub(crate) fn make(seed: u64) -> Box<dyn Actor> {
    Box::new(Withholder { gives_to: (seed % 3) as usize, ..Withholder::default() })
}

impl Actor for Withholder {
    fn name(&self) -> &'static str {
        "withholder"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        match message {
            Message::Propose(propose) if propose.instance.0 % 4 != 0 => self.propose(to, propose, context),
            Message::Bodies(_) | Message::Batch(..) => {}
            message => context.send(to, message),
        }
    }
}

impl Withholder {
    /// The batch with one request more, which only a few replicas will ever see.
    fn propose(&mut self, to: ReplicaId, mut propose: Propose, context: &mut ActorContext<'_>) {
        let at = (propose.instance, propose.epoch);
        if !self.own.contains_key(&at) {
            self.sequence += 1;
            let request = own_request(self.sequence, context);
            self.own.insert(at, request);
            if self.own.len() > OWN_MAX {
                self.own.pop_first();
            }
        }
        let Some(secret) = self.own.get(&at) else { return };
        let digest: Digest = secret.digest();
        if context.others().iter().take(self.gives_to).any(|friend| *friend == to) {
            context.send(to, Message::Bodies(vec![secret.clone()]));
        }
        propose.requests.push(digest);
        context.send(to, Message::Propose(propose));
    }
}

/// A request that asks for nothing: its body is an empty list of commands.
fn own_request(sequence: u64, context: &ActorContext<'_>) -> Sealed<Request> {
    let id = RequestId {
        client: Client::Replica(context.me),
        session: SessionId(SESSION_LEAP_MAX - 1),
        sequence: Sequence(sequence),
    };
    Request { id, body: bytes::Bytes::new() }.seal(context.group, &context.key())
}
