//! *Attack.* Omits messages: all from some time on, only while leading, towards some replicas, periodically, or all
//! answers to fetches.
//!
//! *Defence.* Nothing waits for more than `n - f` replicas. A leader that is silent while requests wait is stopped
//! after twice the request timeout. An unanswered fetch goes to the next replica.

use mod_smart::{Message, ReplicaId, Time};

use super::tools::sides::{Side, side};
use crate::actor::{Actor, ActorContext, BlockPush};

/// Which messages it omits.
#[derive(Clone, Copy, Debug)]
enum Silence {
    /// Everything from this time on.
    Since(Time),
    /// What leaders say.
    Leading,
    /// Everything towards one half.
    Towards,
    /// Everything, for a second of every two.
    Turns,
    /// Answers.
    Unhelpful,
}

#[derive(Debug)]
struct Mute(Silence);

pub(crate) fn make(seed: u64) -> Box<dyn Actor> {
    Box::new(Mute(match seed % 6 {
        0 => Silence::Since(Time(0)),
        1 => Silence::Since(Time(0).after(std::time::Duration::from_millis(seed / 6 % 6_000))),
        2 => Silence::Leading,
        3 => Silence::Towards,
        4 => Silence::Turns,
        _ => Silence::Unhelpful,
    }))
}

/// One that is as good as dead from this time on.
pub(crate) fn since(start: std::time::Duration) -> Box<dyn Actor> {
    Box::new(Mute(Silence::Since(Time(0).after(start))))
}

impl Actor for Mute {
    fn name(&self) -> &'static str {
        "mute"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        let is_silent = match self.0 {
            Silence::Since(time) => context.now >= time,
            Silence::Leading => matches!(message, Message::Propose(_) | Message::Sync(_)),
            Silence::Towards => side(Default::default(), Default::default(), to) == Side::Back,
            Silence::Turns => context.now.0 / SECOND % 2 == 1,
            Silence::Unhelpful => is_help(&message),
        };
        if !is_silent || to == context.me {
            context.send(to, message);
        }
    }

    fn on_push(&mut self, push: BlockPush, context: &mut ActorContext<'_>) {
        let is_silent = match self.0 {
            Silence::Since(time) => context.now >= time,
            Silence::Turns => context.now.0 / SECOND % 2 == 1,
            Silence::Towards => push.frontend % 2 == 1,
            Silence::Leading | Silence::Unhelpful => false,
        };
        if !is_silent {
            context.push(push);
        }
    }
}

const fn is_help(message: &Message) -> bool {
    matches!(
        message,
        Message::Bodies(_)
            | Message::Decisions(_)
            | Message::Batch(..)
            | Message::Chunk(..)
            | Message::Stable(..)
            | Message::ProbeReply(_)
            | Message::Offer(_)
    )
}

const SECOND: u64 = 1_000_000_000;
