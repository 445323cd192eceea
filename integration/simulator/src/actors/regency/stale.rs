//! *Attack.* Sends outdated messages in place of new ones.
//!
//! They are old STOPDATA, SYNC, votes and STATUS, and a fresh STOPDATA with long outdated content.
//!
//! *Known as* hole 3 (STOPDATA not bound to its regency, replayed to hide a later WRITE) and hole 9 (an old leader that
//! stays in its regency).
//!
//! *Defence.* STOPDATA and SYNC name their regency under every signature and count only in it. Votes of past epochs are
//! not counted. Any one STOPDATA of a SYNC may be incomplete.

use std::collections::VecDeque;
use std::mem::discriminant;

use mod_smart::{Message, ReplicaId, StopData};

use crate::actor::{Actor, ActorContext};

#[derive(Debug)]
struct Stale {
    said: VecDeque<Message>,
    /// The content of its first STOPDATA.
    knew: Option<StopData>,
    /// The percentage of messages that it replaces by old ones.
    percent: u8,
}

/// Messages that it can repeat.
const SAID_MAX: usize = 128;

pub(crate) fn make(seed: u64) -> Box<dyn Actor> {
    Box::new(Stale { said: VecDeque::new(), knew: None, percent: [20, 50, 90][(seed % 3) as usize] })
}

impl Actor for Stale {
    fn name(&self) -> &'static str {
        "stale"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        let old = self.said.iter().find(|old| discriminant(*old) == discriminant(&message)).cloned();
        let speaks_of_the_past = context.random.u8(..100) < self.percent && to != context.me;
        match (&message, old) {
            (Message::StopData(signed), old) if speaks_of_the_past => {
                let knew = self.knew.get_or_insert_with(|| signed.data.clone()).clone();
                let fresh = StopData { regency: signed.data.regency, ..knew };
                old.into_iter().for_each(|old| context.send(to, old));
                context.send(to, Message::StopData(fresh.sign(context.group, context.me, &context.key())));
            }
            (_, Some(old)) if speaks_of_the_past => context.send(to, old),
            _ => context.send(to, message.clone()),
        }
        self.remember(message);
    }
}

impl Stale {
    /// The oldest of each kind stay longest; fetches and bodies say nothing about the past.
    fn remember(&mut self, message: Message) {
        let is_statement = matches!(
            message,
            Message::StopData(_)
                | Message::Sync(_)
                | Message::Vote(_)
                | Message::Status(_)
                | Message::Propose(_)
                | Message::Checkpoint(_)
                | Message::Stop(_)
                | Message::Stable(..)
        );
        let same = |old: &&Message| discriminant(*old) == discriminant(&message);
        if is_statement && self.said.iter().filter(same).count() < SAID_MAX / 8 {
            self.said.push_back(message);
        } else if is_statement && self.said.len() == SAID_MAX {
            self.said.pop_front();
        }
    }
}
