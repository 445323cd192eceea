//! Stands between a real replica and the others, and carries out a strategy.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use mod_smart::limits::SESSION_LEAP_MAX;
use mod_smart::message::DecidedBatch;
use mod_smart::{
    Client, Decision, FrontendId, InstanceId, Message, Regency, ReplicaId, Request, RequestId, Sealed, Sequence,
    SessionId, View,
};

use super::strategy::{Claim, Deed, Habit, Plan, Topic};
use crate::keys::Key;

pub(super) struct Adversary {
    pub me: ReplicaId,
    view: View,
    habits: Vec<Habit>,
    /// When the last item of each drip passes.
    dripped: BTreeMap<(Topic, Option<ReplicaId>), Duration>,
    /// It forgets no decision, so that it can serve those that the others have dropped.
    archive: BTreeMap<InstanceId, DecidedBatch>,
    flooded: u64,
}

impl Adversary {
    pub fn new(plan: &Plan, view: View) -> Self {
        let (me, habits) = (plan.setting.adversary, plan.habits.clone());
        Self { me, view, habits, dripped: BTreeMap::new(), archive: BTreeMap::new(), flooded: 0 }
    }

    /// What becomes of a message of its replica, and after how long.
    pub fn send(&mut self, to: ReplicaId, mut message: Message, now: Duration) -> Option<(Duration, Message)> {
        let topic = Topic::of_sent(&message);
        if self.does(Deed::Leave, to, now) || topic == Some(Topic::CatchUp) && self.feeds(to, now).is_some() {
            return None;
        }
        let claims = |claim| self.does(Deed::Claim(claim), to, now);
        match &mut message {
            Message::Status(status) => {
                if claims(Claim::Ahead) {
                    status.delivered = InstanceId(1 << 40);
                }
                if claims(Claim::SlowVotes) {
                    status.accept_time = u64::MAX / 2;
                }
                if claims(Claim::FarReadmission) {
                    (status.is_silent, status.wants) = (true, Regency(1 << 40));
                }
                if claims(Claim::Readmission) && self.view.leader(status.regency) != self.me {
                    (status.is_silent, status.wants) = (true, self.view.next_led_by(self.me, status.regency)?);
                }
            }
            Message::ProbeReply(reply) if claims(Claim::Acquainted) => {
                (reply.is_stranger, reply.wants) = (false, Regency(1 << 40))
            }
            _ => {}
        }
        Some((self.hold(topic, Some(to), now)?, message))
    }

    /// How long something is held back. `None` if it is dropped.
    pub fn hold(&mut self, topic: Option<Topic>, peer: Option<ReplicaId>, now: Duration) -> Option<Duration> {
        for habit in self.habits.iter().filter(|habit| habit.applies(peer, now)) {
            match habit.deed {
                Deed::Drop(of) if Some(of) == topic => return None,
                Deed::Delay(of, delay) if Some(of) == topic => return Some(delay),
                Deed::Drip(of, period) if Some(of) == topic => {
                    let last = self.dripped.entry((of, peer)).or_default();
                    *last = now.max(*last + period);
                    return Some(*last - now);
                }
                _ => {}
            }
        }
        Some(Duration::ZERO)
    }

    pub fn remember(&mut self, decision: &Decision) {
        let batch = DecidedBatch { proof: decision.proof.clone(), requests: decision.requests.clone() };
        self.archive.extend((decision.skipped == 0).then_some((decision.instance, batch)));
    }

    /// The one decision that a lagging peer is given now, unasked, if the adversary drips those.
    pub fn feed(&mut self, peer: ReplicaId, next: InstanceId, now: Duration) -> Option<Message> {
        let (period, decision) = (self.feeds(peer, now)?, self.archive.get(&next)?.clone());
        let last = self.dripped.entry((Topic::CatchUp, Some(peer))).or_default();
        (now >= *last + period).then(|| {
            *last = now;
            Message::Decisions(vec![decision])
        })
    }

    /// The requests of its flood that fall between two times, and who gets them. New names begin just above `floor`, in
    /// the order in which they are evicted, so that each raises it.
    pub fn flood(
        &mut self,
        before: Duration,
        now: Duration,
        floor: SessionId,
    ) -> Option<(Vec<Sealed<Request>>, Habit)> {
        let (per_s, under_new_names, habit) = self.habits.iter().find_map(|habit| match habit.deed {
            Deed::Flood { per_s, under_new_names, .. } if habit.applies(None, now) => {
                Some((per_s, under_new_names, *habit))
            }
            _ => None,
        })?;
        let due = |time: Duration| (time * per_s).as_secs();
        let request = |number: u64| {
            let mut name = [0xff; 32];
            name[24..].copy_from_slice(&number.to_be_bytes());
            let (client, session, sequence) = match under_new_names {
                true => (Client::Frontend(FrontendId(name)), floor.0.max(SESSION_LEAP_MAX) + 100 * number, 1),
                false => (Client::Replica(self.me), SESSION_LEAP_MAX + number / 4_000, 1 + number % 4_000),
            };
            let id = RequestId { client, session: SessionId(session), sequence: Sequence(sequence) };
            Request { id, body: Bytes::new() }.seal(self.view.group(), &Key::client(client))
        };
        let numbers = self.flooded..self.flooded + due(now) - due(before);
        let requests: Vec<_> = numbers.clone().map(request).collect();
        self.flooded = numbers.end;
        (!requests.is_empty()).then_some((requests, habit))
    }

    fn does(&self, deed: Deed, to: ReplicaId, now: Duration) -> bool {
        self.habits.iter().any(|habit| habit.deed == deed && habit.applies(Some(to), now))
    }

    fn feeds(&self, peer: ReplicaId, now: Duration) -> Option<Duration> {
        self.habits.iter().find_map(|habit| match habit.deed {
            Deed::Drip(Topic::CatchUp, period) if habit.applies(Some(peer), now) => Some(period),
            _ => None,
        })
    }
}
