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
use crate::actor::{Actor, Hand};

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

    fn on_send(&mut self, to: ReplicaId, message: Message, hand: &mut Hand<'_>) {
        match message {
            Message::Status(status) => {
                self.last = Some(status);
                let claim = invent(status, hand);
                hand.send(to, Message::Status(claim));
            }
            message => hand.send(to, message),
        }
    }

    fn on_tick(&mut self, hand: &mut Hand<'_>) {
        if let Some(status) = self.last
            && hand.random.u8(..4) == 0
            && let Some(to) = forge::somebody(hand)
        {
            let claim = invent(status, hand);
            hand.send(to, Message::Status(claim));
            // A fetch request is also a claim: to have nothing, or to have everything but this.
            let from = InstanceId(hand.random.u64(..=status.delivered.0.saturating_add(3)));
            hand.send(to, Message::FetchDecisions(from));
        }
    }
}

/// A status with one or two false fields.
fn invent(mut status: Status, hand: &mut Hand<'_>) -> Status {
    for _ in 0..hand.random.u8(1..=2) {
        let far = hand.random.choice([0, 1, 2, 40, 1 << 40, u64::MAX]).unwrap_or_default();
        match hand.random.u8(..7) {
            0 => status.regency = Regency(status.regency.0.saturating_add(far)),
            1 => status.delivered = InstanceId(status.delivered.0.saturating_add(far)),
            2 => status.delivered = InstanceId(status.delivered.0.saturating_sub(far)),
            3 => status.wants = Regency(status.wants.0.saturating_add(far)),
            4 => status.accept_time = [0, 1, 10_000_000_000, u64::MAX][hand.random.usize(..4)],
            5 => status.is_silent = true,
            _ => (status.is_synced, status.is_proposed) = (hand.random.bool(), hand.random.bool()),
        }
    }
    status
}
