//! *Attack.* All of them: it switches between the other strategies at random.
//!
//! *Defence.* Safety does not depend on an adversary's following one strategy.

use mod_smart::{Message, ReplicaId, Time};

use super::single::SINGLE;
use crate::actor::{Actor, ActorContext, BlockPush};

struct Any {
    adversaries: Vec<Box<dyn Actor>>,
    at: usize,
    until: Time,
}

pub(crate) fn make(seed: u64) -> Box<dyn Actor> {
    let adversaries = (0..).zip(SINGLE).map(|(at, make)| make(seed.wrapping_add(at))).collect();
    Box::new(Any { adversaries, at: (seed % SINGLE.len() as u64) as usize, until: Time(0) })
}

impl Actor for Any {
    fn name(&self) -> &'static str {
        "any"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        self.adversaries[self.at].on_send(to, message, context);
    }

    fn on_receive(&mut self, from: ReplicaId, message: &Message, context: &mut ActorContext<'_>) -> bool {
        self.adversaries[self.at].on_receive(from, message, context)
    }

    fn on_tick(&mut self, context: &mut ActorContext<'_>) {
        if context.now >= self.until {
            self.at = context.random.usize(..self.adversaries.len());
            let span = std::time::Duration::from_millis(context.random.u64(50..1_500));
            self.until = context.now.after(span);
        }
        self.adversaries[self.at].on_tick(context);
    }

    fn on_push(&mut self, push: BlockPush, context: &mut ActorContext<'_>) {
        self.adversaries[self.at].on_push(push, context);
    }
}
