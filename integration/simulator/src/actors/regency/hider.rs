//! *Attack.* Tries to make the group lose a decision.
//!
//! Its STOPDATA hides the certificates and deliveries that it knows. As leader it picks the STOPDATA with the least
//! information, adds empty ones of all adversaries, and sends a different SYNC to each half of the group; then it
//! proposes what suits each.
//!
//! *Known from* the selection rules that it breaks: an else-branch that adopts an unproven last decision, replicas
//! counted where weight is meant (AWARE's `unbound`, delta >= 2), "no certificate" encoded as epoch 0. These are holes
//! 1, 2 and 11 of `docs/internals/testing.md#known-holes`.
//!
//! *Defence.* A decision implies that a quorum held the certificate durably, and the STOPDATA of any quorum include a
//! correct replica of that quorum. So every valid SYNC binds the decided batch, whichever replica chose its parts.

use mod_smart::synchronization::SignedStopData;
use mod_smart::{Epoch, Evidence, InstanceId, Message, Regency, ReplicaId, StopData, Sync, Voters};

use crate::actor::{Actor, ActorContext};
use crate::actors::leading::equivocator::Equivocator;
use crate::actors::tools::forge;
use crate::actors::tools::memory::Memory;
use crate::actors::tools::sides::{Side, side};

#[derive(Debug)]
struct Hider {
    memory: Memory,
    proposer: Equivocator,
    /// Does it show two SYNCs?
    is_two_faced: bool,
}

pub(crate) fn make(seed: u64) -> Box<dyn Actor> {
    let is_two_faced = seed.is_multiple_of(2);
    Box::new(Hider { memory: Memory::default(), proposer: Equivocator::default(), is_two_faced })
}

impl Actor for Hider {
    fn name(&self) -> &'static str {
        "hider"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        self.memory.receive(&message);
        match message {
            Message::StopData(signed) => {
                let hidden = hide(signed.data.regency, context.me, context).unwrap_or(signed);
                context.send(to, Message::StopData(hidden));
            }
            Message::Sync(sync) => self.show(to, sync, context),
            Message::Propose(propose) if self.is_two_faced => self.proposer.propose(to, propose, context),
            Message::Vote(signed) if self.is_two_faced && forge::is_own_vote(&signed, context) => {
                self.proposer.vote(to, signed.vote, context);
            }
            message => context.send(to, message),
        }
    }

    fn on_receive(&mut self, _from: ReplicaId, message: &Message, _hand: &mut ActorContext<'_>) -> bool {
        self.memory.receive(message);
        true
    }
}

impl Hider {
    /// Shows the SYNC that knows least instead of the one that was put together honestly.
    fn show(&self, to: ReplicaId, sync: Sync, context: &mut ActorContext<'_>) {
        let is_front = side(InstanceId(0), Epoch(sync.regency.0), to) == Side::Front;
        if self.is_two_faced && is_front {
            return context.send(to, Message::Sync(sync));
        }
        let mut known: Vec<SignedStopData> =
            context.coalition.iter().filter_map(|adversary| hide(sync.regency, adversary, context)).collect();
        known.extend(self.memory.collects_of(sync.regency).cloned());
        known.extend(sync.collects.iter().cloned());
        known.sort_by_key(|collect| (collect.data.delivered.instance(), collect.data.claims.len()));
        let mut heard = Voters::NONE;
        let mut collects = Vec::new();
        for collect in known {
            if !context.view.is_all_correct(heard) && heard.insert(collect.sender) {
                collects.push(collect);
            }
        }
        collects.sort_by_key(|collect| collect.sender);
        context.send(to, Message::Sync(Sync { regency: sync.regency, collects }));
    }
}

/// A STOPDATA of an adversary that knows of nothing. `None` if the replica is honest: its key is not to be had.
fn hide(regency: Regency, adversary: ReplicaId, context: &ActorContext<'_>) -> Option<SignedStopData> {
    let nothing = StopData { regency, delivered: Evidence::Start, claims: Vec::new() };
    context.key_of(adversary).map(|key| nothing.sign(context.group, adversary, &key))
}
