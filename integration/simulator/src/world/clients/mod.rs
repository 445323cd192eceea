//! Drives the simulated frontends: feeds them envelopes, performs their effects.

mod adversary_traffic;

use std::time::Duration;

use blockcutter::RequestBatchBuilder;
use bytes::Bytes;
use mod_smart::{ReplicaId, Request, Sealed};

use super::{Phase, World};
use crate::actor::BlockPush;
use crate::channel::genesis::{Writers, channel, envelope};
use crate::channel::members::signed_envelope;
use crate::channel::updates::config_envelope;
use crate::checkers::Observation;
use crate::clients::frontend::Effect;
use crate::keys::body_of;
use crate::plan::Rhythm;
use crate::queue::{Frame, Happening, Place};

impl World {
    /// Submits a request through a frontend, and plans the next one.
    pub fn submit(&mut self, at: usize) {
        let wait = match self.phase {
            Phase::Safety => self.plan.request_every,
            // Enough load for a replica whose disk was lost to be readmitted, and no more.
            Phase::Liveness(_) => self.plan.request_every * 4,
            Phase::Settled => return,
        };
        let spread = match self.plan.rhythm {
            Rhythm::Random => Duration::from_nanos(self.random.u64(..2 * wait.as_nanos() as u64)),
            Rhythm::Steady | Rhythm::Full => wait,
        };
        self.queue.after(self.now, spread, Happening::Submit(at));
        if matches!(self.phase, Phase::Liveness(_)) && !self.is_load_needed() {
            return;
        }
        while self.counts.requests < self.plan.requests_max {
            if !self.frontends[at].has_capacity() {
                self.counts.refused += 1;
                return;
            }
            self.submit_one(at);
            if self.plan.rhythm != Rhythm::Full {
                return;
            }
        }
    }

    fn submit_one(&mut self, at: usize) {
        let mut bundle = RequestBatchBuilder::new();
        let (least, most) = self.plan.envelopes;
        for _ in 0..self.random.usize(least..=most) {
            self.counts.envelopes += 1;
            let envelope = match self.plan.writers {
                Writers::Anybody => envelope(self.counts.envelopes, self.random.usize(1..200)),
                Writers::Members => match signed_envelope(self.counts.envelopes) {
                    Ok(signed) => signed,
                    Err(error) => return self.fail("set-up", error.to_string()),
                },
            };
            bundle.push(&channel(), self.frontends[at].sequence, envelope);
        }
        self.submit_body(at, bundle.finish());
    }

    fn submit_body(&mut self, at: usize, body: Bytes) {
        let mut effects = Vec::new();
        let request = self.frontends[at].submit(body, self.now, &mut effects);
        self.counts.requests += 1;
        self.observe_submitted(request);
        self.grant(at, effects);
    }

    /// An administrator changes how many envelopes make a block, through some frontend and the configuration that it
    /// knows.
    pub fn administer(&mut self) {
        let (Some(every), Phase::Safety) = (self.plan.update_every, self.phase) else { return };
        let wait = Duration::from_nanos(self.random.u64(..2 * every.as_nanos() as u64));
        self.queue.after(self.now, wait, Happening::Administer);
        let (at, count, number) =
            (self.random.usize(..self.frontends.len()), self.random.u32(2..7), self.random.u64(..));
        let sequence = self.frontends[at].sequence;
        let Some(config) = self.configurations.get(sequence as usize).cloned() else { return };
        if config.batch_size().max_message_count == count || !self.frontends[at].has_capacity() {
            return;
        }
        match config_envelope(&config, count, number) {
            Ok(envelope) => {
                let mut bundle = RequestBatchBuilder::new();
                bundle.push_config(&channel(), sequence, envelope);
                self.submit_body(at, bundle.finish());
            }
            Err(error) => self.fail("set-up", format!("an administrator's update is refused: {error}")),
        }
    }

    pub fn frontend_wake(&mut self, at: usize) {
        self.queue.after(self.now, Duration::from_millis(40), Happening::FrontendWake(at));
        let mut effects = Vec::new();
        if self.frontends[at].is_session_ended() {
            self.counts.forgotten += 1;
            self.begin_session(at, &mut effects);
        }
        self.frontends[at].on_wake(self.now, &mut effects);
        self.grant(at, effects);
        if at == 0 {
            (0..self.nodes.len()).for_each(|place| self.ask_for_what_is_not_held(place));
            self.observe_load();
        }
    }

    /// Starts a new session, in which the unacknowledged requests are submitted under new numbers.
    pub fn begin_session(&mut self, at: usize, effects: &mut Vec<Effect>) {
        // A request in transit may or may not be ordered under its old number.
        for request in self.frontends[at].unheld() {
            self.outstanding.remove(&request.value().id);
        }
        let number = self.plan.clocks.session(self.nodes.len() + at, self.now);
        self.frontends[at].begin_session(number, self.now, effects);
        let again: Vec<_> = self.frontends[at].unheld().collect();
        self.observe_submitted(again);
    }

    fn observe_submitted(&mut self, requests: impl IntoIterator<Item = Sealed<Request>>) {
        for request in requests {
            self.outstanding.insert(request.value().id, body_of(request.value()));
            self.observe(&Observation::Submitted(&request));
        }
    }

    pub fn frontend_hears(&mut self, at: usize, from: Place, frame: Frame) {
        let (from, mut effects) = (ReplicaId(from as u16), Vec::new());
        match frame {
            Frame::Answer(id, digest, answer) => {
                effects.extend(self.frontends[at].on_answer(from, id, digest, answer, self.now));
            }
            Frame::Push(push) => self.frontends[at].on_push(from, push, self.now, &mut effects),
            _ => {}
        }
        self.grant(at, effects);
    }

    pub fn grant(&mut self, at: usize, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Send(to, frame) => self.transmit(self.nodes.len() + at, to.index(), &frame),
                Effect::Acknowledged(id, digest) => {
                    self.counts.acknowledged += 1;
                    self.observe(&Observation::Acknowledged(id, digest));
                }
                Effect::Certified(pushes) => self.on_certified(at, &pushes),
            }
        }
    }

    fn on_certified(&mut self, at: usize, pushes: &[(ReplicaId, BlockPush)]) {
        self.counts.certified += 1;
        let number = pushes.first().map_or(0, |(_, push)| push.header.number);
        self.trace.note(self.now, [9, at as u64, number, pushes.len() as u64], || {
            format!("frontend {at} certifies block {number} with {} signatures", pushes.len())
        });
        self.observe(&Observation::Certified(at, pushes));
    }
}
