//! *Attack.* Tries to order what the channel's rules forbid. As leader it replaces a pending request by one of its own:
//! an envelope that no writer signed, an unauthorised configuration, one that differs from its update's result, and
//! more ([`Contraband`]). It votes for the batch and serves the body.
//!
//! *Known from* ordering services whose nodes trust the leader's configuration transactions: peers that recompute them
//! stop at the block.
//!
//! *Defence.* A replica holds no body that the current configuration forbids, so it never sends WRITE for a batch with
//! one. The body stays missing, and the leader times out.

use std::collections::BTreeMap;

use mod_smart::certificate::{SignedVote, Vote, VoteKind};
use mod_smart::limits::SESSION_LEAP_MAX;
use mod_smart::message::Propose;
use mod_smart::{
    Client, Digest, Epoch, InstanceId, Message, ReplicaId, Request, RequestId, Sealed, Sequence, SessionId,
};

use crate::actor::{Actor, ActorContext};
use crate::actors::tools::forge;
use crate::channel::contraband::Contraband;

#[derive(Debug, Default)]
struct Smuggler {
    /// Which kind is next.
    kind: usize,
    made: u64,
    /// What was proposed in the place of what the honest replica inside proposed.
    proposed: BTreeMap<(InstanceId, Epoch), Vec<Digest>>,
    bodies: BTreeMap<Digest, Sealed<Request>>,
}

/// Each costs the group a leader, and the seed real time.
const MADE_MAX: u64 = 12;

pub(crate) fn make(seed: u64) -> Box<dyn Actor> {
    let kind = (seed % Contraband::ALL.len() as u64) as usize;
    Box::new(Smuggler { kind, ..Smuggler::default() })
}

impl Actor for Smuggler {
    fn name(&self) -> &'static str {
        "smuggler"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        match message {
            Message::Propose(propose) => {
                let requests = self.batch(&propose, context);
                context.send(to, Message::Propose(Propose { requests, ..propose }));
            }
            Message::Vote(signed) if forge::is_own_vote(&signed, context) => {
                let Vote { instance, epoch, digest, .. } = signed.vote;
                let really = self.proposed.get(&(instance, epoch)).map_or(digest, |batch| Digest::of_batch(batch));
                self.push_through(to, Vote { digest: really, ..signed.vote }, context);
            }
            message => context.send(to, message),
        }
    }

    fn on_receive(&mut self, from: ReplicaId, message: &Message, context: &mut ActorContext<'_>) -> bool {
        if let Message::FetchBodies(wanted) = message {
            let bodies: Vec<_> = wanted.iter().filter_map(|digest| self.bodies.get(digest).cloned()).collect();
            if !bodies.is_empty() {
                context.send(from, Message::Bodies(bodies));
            }
        }
        true
    }
}

impl Smuggler {
    /// What is really proposed: the same to all.
    fn batch(&mut self, propose: &Propose, context: &mut ActorContext<'_>) -> Vec<Digest> {
        let at = (propose.instance, propose.epoch);
        if let Some(batch) = self.proposed.get(&at) {
            return batch.clone();
        }
        if self.made == MADE_MAX || propose.requests.is_empty() || context.random.bool() {
            return propose.requests.clone();
        }
        let Some(body) = self.load(context) else { return propose.requests.clone() };
        let digest = body.digest();
        for to in context.others() {
            context.send(to, Message::Bodies(vec![body.clone()]));
        }
        self.bodies.insert(digest, body);
        let mut batch = propose.requests.clone();
        batch[0] = digest;
        self.proposed.insert(at, batch.clone());
        batch
    }

    /// The next thing to be smuggled, as a request of this adversary.
    fn load(&mut self, context: &mut ActorContext<'_>) -> Option<Sealed<Request>> {
        let kind = Contraband::ALL[self.kind % Contraband::ALL.len()];
        self.kind += 1;
        self.made += 1;
        let number = (1 << 50) + context.random.u64(..1 << 40);
        let body = kind.body(context.configurations, number)?;
        context.tricks.push(kind.name());
        // A session above those of the honest replica inside, and not so far that it would be refused for its number.
        let (session, sequence) = (SessionId(SESSION_LEAP_MAX + u64::from(context.me.0)), Sequence(self.made));
        let id = RequestId { client: Client::Replica(context.me), session, sequence };
        Some(Request { id, body }.seal(context.group, &context.key()))
    }

    /// The votes of all adversaries.
    fn push_through(&self, to: ReplicaId, vote: Vote, context: &mut ActorContext<'_>) {
        let is_ours = self.proposed.contains_key(&(vote.instance, vote.epoch)) && vote.kind == VoteKind::Write;
        let votes = if is_ours { forge::votes_of_coalition(vote, context) } else { Default::default() };
        for (voter, signature) in votes {
            if voter == context.me {
                continue;
            }
            context.send(to, Message::Vote(SignedVote { vote, voter, signature }));
        }
        let own = forge::vote(vote, context);
        context.send(to, own);
    }
}
