//! *Attack.* All of them: it switches between the other strategies at random.
//!
//! *Defence.* Safety does not depend on an adversary's following one strategy.

use mod_smart::{Message, ReplicaId, Time};

use super::Make;
use crate::actor::{Actor, BlockPush, Hand};

struct Any {
    adversaries: Vec<Box<dyn Actor>>,
    at: usize,
    until: Time,
}

/// The kinds it is made of.
const KINDS: &[Make] = super::SINGLE;

pub(crate) fn make(seed: u64) -> Box<dyn Actor> {
    let adversaries = (0..).zip(KINDS).map(|(at, make)| make(seed.wrapping_add(at))).collect();
    Box::new(Any { adversaries, at: (seed % KINDS.len() as u64) as usize, until: Time(0) })
}

impl Actor for Any {
    fn name(&self) -> &'static str {
        "any"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, hand: &mut Hand<'_>) {
        self.adversaries[self.at].on_send(to, message, hand);
    }

    fn on_receive(&mut self, from: ReplicaId, message: &Message, hand: &mut Hand<'_>) -> bool {
        self.adversaries[self.at].on_receive(from, message, hand)
    }

    fn on_tick(&mut self, hand: &mut Hand<'_>) {
        if hand.now >= self.until {
            self.at = hand.random.usize(..self.adversaries.len());
            let span = std::time::Duration::from_millis(hand.random.u64(50..1_500));
            self.until = hand.now.after(span);
        }
        self.adversaries[self.at].on_tick(hand);
    }

    fn on_push(&mut self, push: BlockPush, hand: &mut Hand<'_>) {
        self.adversaries[self.at].on_push(push, hand);
    }
}
