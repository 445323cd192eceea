//! *Attack.* Floods STOPs.
//!
//! It keeps asking for the next regency, sometimes for one a thousand later, and answers every other STOP with its own,
//! in case exactly one was missing. As leader it does not begin the regency.
//!
//! *Defence.* A replica joins only after STOPs of `f + 1` replicas, one of which is correct and has a reason of its
//! own. The highest regency that `f + 1` ask for counts, so no replica goes further than a correct one wants.

use mod_smart::{Message, Regency, ReplicaId};

use crate::actor::{Actor, ActorContext};
use crate::actors::tools::memory::Memory;

#[derive(Debug, Default)]
struct Stopper {
    memory: Memory,
    begins_nothing: bool,
}

pub(crate) fn make(seed: u64) -> Box<dyn Actor> {
    Box::new(Stopper { memory: Memory::default(), begins_nothing: seed.is_multiple_of(2) })
}

impl Actor for Stopper {
    fn name(&self) -> &'static str {
        "stopper"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        self.memory.receive(&message);
        if !(self.begins_nothing && matches!(message, Message::Sync(_))) {
            context.send(to, message);
        }
    }

    fn on_receive(&mut self, _from: ReplicaId, message: &Message, context: &mut ActorContext<'_>) -> bool {
        self.memory.receive(message);
        if let Message::Stop(regency) = message {
            shout(*regency, context);
        }
        true
    }

    fn on_tick(&mut self, context: &mut ActorContext<'_>) {
        let further = match context.random.u8(..40) {
            0 => 1_000,
            1..=5 => 1,
            _ => return,
        };
        shout(Regency(self.memory.regency.0.saturating_add(further)), context);
    }
}

fn shout(regency: Regency, context: &mut ActorContext<'_>) {
    for to in context.others() {
        context.send(to, Message::Stop(regency));
    }
}
