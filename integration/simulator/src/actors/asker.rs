//! *Attack.* Amplification: it repeats requests as fast as its link allows, for bodies that it has, batches, decisions
//! from each instance on, chunks of states, pending requests and messages that it claims to have missed. A request has
//! a few bytes, an answer may have megabytes.
//!
//! *Defence.* A replica has budgets for what it serves, per peer and fetch interval (`mod_smart::limits`). The checker
//! *amplification* bounds all traffic, whether or not a budget covers it.

use mod_smart::message::{Propose, Status};
use mod_smart::{Digest, InstanceId, Message, Regency, ReplicaId};

use super::tools::forge;
use crate::actor::{Actor, ActorContext};

#[derive(Debug, Default)]
struct Asker {
    status: Option<Status>,
    proposed: Option<Propose>,
    stable: InstanceId,
}

pub(crate) fn make(_seed: u64) -> Box<dyn Actor> {
    Box::new(Asker::default())
}

impl Actor for Asker {
    fn name(&self) -> &'static str {
        "asker"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        match &message {
            Message::Status(status) => self.status = Some(*status),
            Message::Checkpoint(signed) => self.stable = signed.vote.instance,
            Message::Propose(propose) => self.proposed = Some(propose.clone()),
            _ => {}
        }
        context.send(to, message);
    }

    fn on_receive(&mut self, _from: ReplicaId, message: &Message, _hand: &mut ActorContext<'_>) -> bool {
        if let Message::Propose(propose) = message {
            self.proposed = Some(propose.clone());
        }
        true
    }

    fn on_tick(&mut self, context: &mut ActorContext<'_>) {
        let Some(status) = self.status.filter(|_| context.random.u8(..4) == 0) else { return };
        let Some(to) = forge::somebody(context) else { return };
        let kind = context.random.u8(..6);
        for at in 0..AT_ONCE {
            let question = match (kind, &self.proposed) {
                (0, _) => {
                    let seen: Vec<Digest> = context.requests.iter().map(|request| request.digest()).collect();
                    Message::FetchBodies(seen)
                }
                (1, Some(propose)) => Message::FetchBatch(propose.instance, propose.digest()),
                (2, _) => Message::FetchChunk(self.stable, (at % 4) as u32),
                (3, _) => {
                    let regency = Regency(status.regency.0.saturating_sub(at % 2));
                    Message::Status(Status { regency, is_synced: false, is_proposed: false, ..status })
                }
                (4, _) => Message::Probe(at),
                // Each question looks as if the answer to the one before had come.
                _ => Message::FetchDecisions(InstanceId((status.delivered.0 + at).saturating_sub(AT_ONCE).max(1))),
            };
            context.send(to, question);
        }
    }
}

/// With these it uses up about half of what its line carries at most.
const AT_ONCE: u64 = 50;
