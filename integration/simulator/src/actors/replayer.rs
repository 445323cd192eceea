//! *Attack.* Replays old messages.
//!
//! It replays what it sent or received: to other replicas, in later regencies, in any order, much delayed, and old
//! proposals under a new epoch.
//!
//! *Defence.* A message is either bound to its instance, epoch, regency and sender by a signature, or is an idempotent
//! request. Nothing is counted twice, and outdated messages are ignored.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use mod_smart::message::Propose;
use mod_smart::{Epoch, Message, Regency, ReplicaId};

use super::tools::forge;
use crate::actor::{Actor, ActorContext};

#[derive(Debug, Default)]
struct Replayer {
    /// Bytes, since most of it is never decoded again.
    heard: VecDeque<Bytes>,
    proposals: VecDeque<Propose>,
    regency: Regency,
}

/// Messages it keeps; which one makes space is left to chance, so that some grow old.
const HEARD_MAX: usize = 256;

pub(crate) fn make(_seed: u64) -> Box<dyn Actor> {
    Box::new(Replayer::default())
}

impl Actor for Replayer {
    fn name(&self) -> &'static str {
        "replayer"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        self.keep(&message, context);
        if context.random.u8(..8) == 0 {
            let delay = Duration::from_millis(context.random.u64(1..2_000));
            context.send_later(delay, to, message.clone());
        }
        context.send(to, message);
    }

    fn on_receive(&mut self, _from: ReplicaId, message: &Message, context: &mut ActorContext<'_>) -> bool {
        self.keep(message, context);
        true
    }

    fn on_tick(&mut self, context: &mut ActorContext<'_>) {
        if context.random.bool() {
            return;
        }
        let (Some(to), Some(old)) = (forge::somebody(context), pick(&self.heard, context)) else { return };
        context.send_bytes(to, old);
        if let Some(old) = pick(&self.proposals, context).filter(|_| context.random.u8(..8) == 0) {
            let anew = Propose { epoch: Epoch(self.regency.0), ..old };
            context.send(to, Message::Propose(anew));
        }
    }
}

impl Replayer {
    fn keep(&mut self, message: &Message, context: &mut ActorContext<'_>) {
        self.regency = forge::regency_of(message).unwrap_or_default().max(self.regency);
        if let Message::Propose(propose) = message {
            keep(&mut self.proposals, propose.clone(), context);
        }
        keep(&mut self.heard, message.encode(), context);
    }
}

fn keep<T>(kept: &mut VecDeque<T>, new: T, context: &mut ActorContext<'_>) {
    if kept.len() < HEARD_MAX {
        kept.push_back(new);
    } else if context.random.u8(..4) == 0 {
        let at = context.random.usize(..HEARD_MAX);
        kept[at] = new;
    }
}

fn pick<T: Clone>(kept: &VecDeque<T>, context: &mut ActorContext<'_>) -> Option<T> {
    if kept.is_empty() { None } else { kept.get(context.random.usize(..kept.len())).cloned() }
}
