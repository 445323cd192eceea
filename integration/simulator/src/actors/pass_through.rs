//! The control: an actor that changes nothing. A world with only such adversaries must behave like one without
//! adversaries.

use mod_smart::{Message, ReplicaId};

use crate::actor::{Actor, ActorContext};

struct PassThrough;

pub(crate) fn make(_seed: u64) -> Box<dyn Actor> {
    Box::new(PassThrough)
}

impl Actor for PassThrough {
    fn name(&self) -> &'static str {
        "pass-through"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        context.send(to, message);
    }
}
