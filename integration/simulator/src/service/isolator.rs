//! *Attack.* Keeps correct replicas behind the others. It sends `f` of them no proposal, vote or help, or it sends its
//! ACCEPTs to one replica alone, which then decides long before the rest.
//!
//! *Known from* Berger, Reiser and Bessani, "Making Reads in BFT State Machine Replication Fast, Linearizable, and
//! Live" (SRDS 2021). If the adversaries also withhold their replies, a client that needs `2f + 1` never finishes.
//!
//! *Defence.* A replica fetches the decisions that it has missed. An ordered call needs only `f + 1` replies, and a
//! read without a quorum is ordered. A member answers no read before it has executed what it has accepted.

use mod_smart::certificate::VoteKind;
use mod_smart::{Message, ReplicaId};

use crate::actor::{Actor, ActorContext};

#[derive(Debug)]
enum Isolator {
    /// Isolates the last `f` correct replicas.
    Isolating,
    /// Only the first correct replica gets its ACCEPTs.
    Favouring,
}

/// An even seed isolates.
pub(super) fn make(seed: u64) -> Box<dyn Actor> {
    Box::new(if seed.is_multiple_of(2) { Isolator::Isolating } else { Isolator::Favouring })
}

impl Actor for Isolator {
    fn name(&self) -> &'static str {
        "isolator"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        let correct: Vec<_> = context.view.replicas().filter(|replica| !context.coalition.contains(*replica)).collect();
        let is_withheld = match (&self, &message) {
            (Self::Isolating, Message::Propose(_) | Message::Vote(_) | Message::Batch(..) | Message::Decisions(_)) => {
                correct.iter().rev().take(context.view.f()).any(|isolated| *isolated == to)
            }
            (Self::Favouring, Message::Vote(signed)) if signed.vote.kind == VoteKind::Accept => {
                correct.iter().skip(1).any(|other| *other == to)
            }
            _ => false,
        };
        match message {
            Message::Propose(_) if is_withheld => context.tricks.push(WITHHELD),
            _ if is_withheld => {}
            message => context.send(to, message),
        }
    }
}

pub(super) const WITHHELD: &str = "proposals withheld";
