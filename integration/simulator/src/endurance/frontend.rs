//! A frontend that only submits, by the product's rules and in their own time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use frontend_client::in_flight::{Answered, InFlight, RequestSender};
use frontend_client::limits::{BATCH_ENVELOPES_MAX, SESSIONS_APART};
use frontend_client::link::Mailbox;
use frontend_client::message::RequestAnswer;
use mod_smart::{FrontendId, Limits, ReplicaId, SessionId, View};

use crate::keys::Key;

pub(super) struct Frontend {
    /// An arbitrary origin: the rules see only the time since then.
    began: Instant,
    /// The waiters of a request are the numbers in its body.
    requests: InFlight<u64, Key, Mailbox>,
    outboxes: Vec<Mailbox>,
    gathered: Vec<u64>,
    has_session_ended: bool,
    renews_from: Duration,
}

impl Frontend {
    pub fn new(frontend: FrontendId, view: &View) -> Self {
        let outboxes: Vec<_> = view.replicas().map(|_| Mailbox::default()).collect();
        let (key, session_window) = (Arc::new(Key::frontend(frontend)), Limits::default().session_window);
        let sender = RequestSender { view: view.clone(), frontend, key, session: SessionId(1), session_window };
        let requests = InFlight::new(sender, outboxes.clone(), Arc::default());
        Self {
            began: Instant::now(),
            requests,
            outboxes,
            gathered: Vec::new(),
            has_session_ended: false,
            renews_from: Duration::ZERO,
        }
    }

    pub fn connect(&mut self, to: ReplicaId, now: Duration) {
        self.requests.on_connected(to, self.began + now);
    }

    pub fn submit(&mut self, number: u64, now: Duration) {
        self.gathered.push(number);
        self.flush(now);
    }

    /// What has come while there was no capacity goes into one request, as a frontend's envelopes do.
    fn flush(&mut self, now: Duration) {
        if self.requests.has_room() && !self.gathered.is_empty() {
            let numbers: Vec<_> = self.gathered.drain(..self.gathered.len().min(BATCH_ENVELOPES_MAX)).collect();
            let body = numbers.iter().flat_map(|number| number.to_be_bytes()).collect();
            self.requests.submit(body, numbers, self.began + now);
        }
    }

    /// Gives the numbers that are acknowledged now.
    pub fn on_answer(&mut self, from: ReplicaId, answer: &RequestAnswer, now: Duration) -> Vec<u64> {
        match self.requests.on_answer(from, answer, self.began + now) {
            Answered::Held(numbers) => return numbers,
            Answered::SessionEnded => self.has_session_ended = true,
            Answered::Nothing => {}
        }
        Vec::new()
    }

    pub fn tick(&mut self, now: Duration) {
        if self.has_session_ended && now >= self.renews_from {
            (self.has_session_ended, self.renews_from) = (false, now + SESSIONS_APART);
            self.requests.begin_session(SessionId(1), self.began + now);
        }
        self.flush(now);
        self.requests.on_wake(self.began + now);
    }

    /// The sealed requests that the rules have sent.
    pub fn take_sent(&self) -> Vec<(ReplicaId, Bytes)> {
        let outboxes = (0..).map(ReplicaId).zip(&self.outboxes);
        outboxes.flat_map(|(to, outbox)| outbox.take().into_iter().map(move |request| (to, request))).collect()
    }
}
