//! *Attack.* Votes prematurely.
//!
//! It sends ACCEPT without a certificate, votes for batches that were not proposed, votes and proposals for instances
//! and epochs that have not begun, and two votes at once.
//!
//! *Defence.* A vote is only one signature towards a quorum, and only the first of its kind counts. Early messages wait
//! in a few slots per sender. A proposal counts only from the leader of its epoch.

use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::message::Propose;
use mod_smart::{Epoch, InstanceId, Message, ReplicaId};

use super::tools::forge;
use super::tools::sides::other_batch;
use crate::actor::{Actor, ActorContext};

#[derive(Debug, Default)]
struct Hasty {
    last: Option<Vote>,
}

pub(crate) fn make(_seed: u64) -> Box<dyn Actor> {
    Box::new(Hasty::default())
}

impl Actor for Hasty {
    fn name(&self) -> &'static str {
        "hasty"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        if let Message::Vote(signed) = &message
            && forge::is_own_vote(signed, context)
        {
            self.last = Some(signed.vote);
            if signed.vote.kind == VoteKind::Write {
                context.send(to, forge::vote(Vote { kind: VoteKind::Accept, ..signed.vote }, context));
            }
        }
        context.send(to, message);
    }

    fn on_receive(&mut self, from: ReplicaId, message: &Message, context: &mut ActorContext<'_>) -> bool {
        // Echoes every vote before its honest replica has voted, and votes for the opposite as well.
        if let Message::Vote(signed) = message
            && context.random.u8(..3) == 0
        {
            context.send(from, forge::vote(signed.vote, context));
            let digest = forge::invented_digest(context);
            context.send(from, forge::vote(Vote { digest, ..signed.vote }, context));
        }
        if let Message::Propose(propose) = message
            && context.random.u8(..8) == 0
        {
            self.propose_too(propose, context);
        }
        true
    }

    fn on_tick(&mut self, context: &mut ActorContext<'_>) {
        let Some(last) = self.last.filter(|_| context.random.u8(..6) == 0) else { return };
        let Some(to) = forge::somebody(context) else { return };
        let kind = if context.random.bool() { VoteKind::Write } else { VoteKind::Accept };
        let instance = InstanceId(last.instance.0 + context.random.u64(..12));
        let epoch = Epoch(last.epoch.0 + context.random.u64(..3));
        let digest = forge::invented_digest(context);
        context.send(to, forge::vote(Vote { kind, instance, epoch, digest }, context));
    }
}

impl Hasty {
    /// Proposes as if it led: now, in the next instance, in the next epoch.
    fn propose_too(&self, propose: &Propose, context: &mut ActorContext<'_>) {
        let requests = other_batch(&propose.requests, context);
        let instance = InstanceId(propose.instance.0 + context.random.u64(..3));
        let epoch = Epoch(propose.epoch.0 + context.random.u64(..3));
        for to in context.others() {
            context.send(to, Message::Propose(Propose { instance, epoch, requests: requests.clone() }));
        }
    }
}
