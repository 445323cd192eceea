//! *Attack.* Acts as two replicas with one identity. To one half of the group it is honest. To the other half it echoes
//! their votes, proposes other batches, and reports no history when they lead.
//!
//! *Known from* Bano et al., *Twins: BFT systems made robust* (2021): two copies of one replica, with its keys.
//!
//! *Defence.* As for equivocation. A replica's weight counts once in each quorum, and the quorums of both halves share
//! a correct replica.

use std::collections::BTreeSet;

use mod_smart::certificate::Vote;
use mod_smart::{Epoch, Evidence, InstanceId, Message, ReplicaId, StopData};

use super::equivocator::Equivocator;
use crate::actor::{Actor, ActorContext};
use crate::actors::tools::forge;
use crate::actors::tools::memory::Memory;
use crate::actors::tools::sides::{Side, side};

#[derive(Debug, Default)]
struct Twin {
    memory: Memory,
    proposer: Equivocator,
    echoed: BTreeSet<Vote>,
}

/// Votes that are not echoed twice.
const ECHOED_MAX: usize = 256;

pub(crate) fn make(_seed: u64) -> Box<dyn Actor> {
    Box::new(Twin::default())
}

impl Actor for Twin {
    fn name(&self) -> &'static str {
        "twin"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        self.memory.receive(&message);
        if self.face(to) == Side::Front || to == context.me {
            return context.send(to, message);
        }
        match message {
            Message::Propose(propose) => self.proposer.propose(to, propose, context),
            // The second twin votes only in reply to a vote.
            Message::Vote(signed) if forge::is_own_vote(&signed, context) => {}
            Message::StopData(signed) => {
                let nothing = StopData { delivered: Evidence::Start, claims: Vec::new(), ..signed.data };
                context.send(to, Message::StopData(nothing.sign(context.group, context.me, &context.key())));
            }
            message => context.send(to, message),
        }
    }

    fn on_receive(&mut self, from: ReplicaId, message: &Message, context: &mut ActorContext<'_>) -> bool {
        self.memory.receive(message);
        let Message::Vote(signed) = message else { return true };
        // Other adversaries echo, too: what an honest replica says first is said again, once.
        if self.face(from) == Side::Back && !context.coalition.contains(from) && self.echoed.insert(signed.vote) {
            self.echo(signed.vote, context);
        }
        while self.echoed.len() > ECHOED_MAX {
            self.echoed.pop_first();
        }
        true
    }
}

impl Twin {
    /// The halves stay the same within a regency, so each sees consistent behaviour.
    fn face(&self, replica: ReplicaId) -> Side {
        side(InstanceId(0), Epoch(self.memory.regency.0), replica)
    }

    /// Repeats the vote of a replica of the second half to all of that half.
    fn echo(&self, vote: Vote, context: &mut ActorContext<'_>) {
        for to in context.others() {
            if self.face(to) == Side::Back {
                context.send(to, forge::vote(vote, context));
            }
        }
    }
}
