//! *Attack.* Sends false STATUS messages.
//!
//! They name distant regencies, instances and wanted regencies; decision times that would stretch every timeout or
//! shrink it to nothing; a claim to wait for the SYNC, to have it sent repeatedly; a claim to be silent, to force a
//! leader change for a needless readmission.
//!
//! *Defence.* No claim of a single replica has an effect: a regency needs a SYNC, a wanted regency counts as one
//! replica, deliveries come with proofs, the `f + 1`-th smallest decision time is used, and a readmission is granted
//! once in a long interval.

use mod_smart::message::Status;
use mod_smart::{InstanceId, Message, Regency, ReplicaId};

use super::tools::forge;
use crate::actor::{Actor, ActorContext};

#[derive(Debug, Default)]
struct FalseClaimer {
    last: Option<Status>,
}

pub(crate) fn make(_seed: u64) -> Box<dyn Actor> {
    Box::new(FalseClaimer::default())
}

impl Actor for FalseClaimer {
    fn name(&self) -> &'static str {
        "false-claimer"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        match message {
            Message::Status(status) => {
                self.last = Some(status);
                let claim = invent(status, context);
                context.send(to, Message::Status(claim));
            }
            message => context.send(to, message),
        }
    }

    fn on_tick(&mut self, context: &mut ActorContext<'_>) {
        if let Some(status) = self.last
            && context.random.u8(..4) == 0
            && let Some(to) = forge::somebody(context)
        {
            let claim = invent(status, context);
            context.send(to, Message::Status(claim));
            // A fetch request is also a claim: to have nothing, or to have everything but this.
            let from = InstanceId(context.random.u64(..=status.delivered.0.saturating_add(3)));
            context.send(to, Message::FetchDecisions(from));
        }
    }
}

/// A status with one or two false fields.
fn invent(mut status: Status, context: &mut ActorContext<'_>) -> Status {
    for _ in 0..context.random.u8(1..=2) {
        let far = context.random.choice([0, 1, 2, 40, 1 << 40, u64::MAX]).unwrap_or_default();
        match context.random.u8(..7) {
            0 => status.regency = Regency(status.regency.0.saturating_add(far)),
            1 => status.delivered = InstanceId(status.delivered.0.saturating_add(far)),
            2 => status.delivered = InstanceId(status.delivered.0.saturating_sub(far)),
            3 => status.wants = Regency(status.wants.0.saturating_add(far)),
            4 => status.accept_time = [0, 1, 10_000_000_000, u64::MAX][context.random.usize(..4)],
            5 => status.is_silent = true,
            _ => (status.is_synced, status.is_proposed) = (context.random.bool(), context.random.bool()),
        }
    }
    status
}
