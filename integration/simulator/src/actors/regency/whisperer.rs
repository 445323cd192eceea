//! *Attack.* Makes a single replica decide without the others' knowledge. In each instance it sends its votes to one
//! favourite; when the received votes and those of the other adversaries form a quorum, it sends the favourite the
//! finished decision. As leader it proposes to a bare quorum.
//!
//! *Defence.* The synchronization phase exists for this case: a decision at one replica implies that a quorum holds the
//! certificate, which binds every later regency. STATUS messages let slower replicas catch up.

use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::message::DecidedBatch;
use mod_smart::{Digest, InstanceId, Message, ReplicaId, Request, Sealed, Voters};

use crate::actor::{Actor, ActorContext};
use crate::actors::tools::forge;
use crate::actors::tools::memory::Memory;
use crate::keys::checksum;

#[derive(Debug, Default)]
struct Whisperer {
    memory: Memory,
}

pub(crate) fn make(_seed: u64) -> Box<dyn Actor> {
    Box::new(Whisperer::default())
}

impl Actor for Whisperer {
    fn name(&self) -> &'static str {
        "whisperer"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        self.memory.receive(&message);
        let is_let_in = match &message {
            Message::Vote(signed) => to == favourite(signed.vote.instance, context),
            Message::Propose(propose) => is_in_bare_quorum(to, propose.instance, context),
            _ => true,
        };
        if is_let_in || to == context.me || context.coalition.contains(to) {
            context.send(to, message);
        }
    }

    fn on_receive(&mut self, _from: ReplicaId, message: &Message, context: &mut ActorContext<'_>) -> bool {
        self.memory.receive(message);
        if let Message::Vote(signed) = message
            && signed.vote.kind == VoteKind::Accept
        {
            self.whisper(signed.vote, context);
        }
        true
    }
}

impl Whisperer {
    /// Completes a proof with the signatures of the adversaries.
    fn whisper(&self, vote: Vote, context: &mut ActorContext<'_>) {
        let mut signatures = self.memory.signatures(vote);
        signatures.extend(forge::votes_of_coalition(vote, context));
        if !forge::is_quorum(&signatures, context.view) {
            return;
        }
        // A batch of one request can be found by trying; larger ones the favourite has to know already.
        let is_batch = |request: &&Sealed<Request>| Digest::of_batch(&[request.digest()]) == vote.digest;
        let request = context.requests.iter().find(is_batch).cloned();
        let to = favourite(vote.instance, context);
        if let (Some(request), Some(proof)) = (request, forge::proof(vote, &signatures)) {
            context.send(to, Message::Decisions(vec![DecidedBatch { proof, requests: vec![request] }]));
        }
        context.send(to, forge::vote(vote, context));
    }
}

/// The honest replica that hears everything about an instance.
fn favourite(instance: InstanceId, context: &ActorContext<'_>) -> ReplicaId {
    let honest: Vec<ReplicaId> =
        context.view.replicas().filter(|replica| !context.coalition.contains(*replica)).collect();
    let at = checksum(0xfa7, &instance.0.to_be_bytes()) as usize % honest.len().max(1);
    honest.get(at).copied().unwrap_or(context.me)
}

/// The favourite and as many after it as make a quorum with the adversaries.
fn is_in_bare_quorum(to: ReplicaId, instance: InstanceId, context: &ActorContext<'_>) -> bool {
    let n = context.view.n() as u16;
    let first = favourite(instance, context);
    let mut told: Voters = context.coalition;
    for step in 0..n {
        if context.view.is_quorum(told) {
            break;
        }
        told.insert(ReplicaId((first.0 + step) % n));
    }
    told.contains(to)
}
