//! A malicious client.
//!
//! It sends two bodies under one number, numbers from the whole range, old and far-future sessions, requests to some
//! replicas only, repetitions and garbage. It may use more identities than replicas remember. None of this may harm
//! other clients, except that a group which evicts clients ends their sessions.

use blockcutter::RequestBatchBuilder;
use bytes::Bytes;
use fastrand::Rng;
use mod_smart::limits::{CLIENTS_MAX, SESSION_LEAP_MAX, SESSION_STEP_MAX};
use mod_smart::{Client, FrontendId, Request, RequestId, Sealed, Sequence, SessionId};

use crate::channel::genesis::channel;
use crate::clocks::TODAY_US;
use crate::keys::Key;
use crate::plan::GROUP;

/// The client, and what it has sent.
#[derive(Debug)]
pub(crate) struct AdversaryClient {
    pub random: Rng,
    /// How many identities it has, and the current one.
    names: usize,
    name: usize,
    session: SessionId,
    next: Sequence,
    pub sent: Vec<Bytes>,
    /// How many more times all its identities will submit at once.
    crowds: u32,
}

impl AdversaryClient {
    pub fn new(names: usize, mut random: Rng) -> Self {
        let session = SessionId(any_number(&mut random));
        Self { random, names, name: 0, session, next: Sequence(1), sent: Vec::new(), crowds: CROWDS_MAX }
    }

    fn request(
        &mut self,
        session: SessionId,
        sequence: Sequence,
        envelopes: &mut dyn FnMut() -> (u64, Bytes),
    ) -> Sealed<Request> {
        let (config, envelope) = envelopes();
        let mut bundle = RequestBatchBuilder::new();
        // It may name any configuration, which determines where and when its envelope is validated.
        let named = [config, config, config + 1, config.saturating_sub(1)][self.random.usize(..4)];
        bundle.push(&channel(), named, envelope);
        seal(self.name, session, sequence, bundle.finish())
    }

    /// The requests of its next attack.
    pub fn trick(&mut self, envelopes: &mut dyn FnMut() -> (u64, Bytes)) -> Vec<Sealed<Request>> {
        let (session, sequence) = (self.session, self.next);
        match self.random.u8(..7) {
            0 => {
                self.next = sequence.next();
                vec![self.request(session, sequence, envelopes), self.request(session, sequence, envelopes)]
            }
            1 => {
                let far = Sequence(any_number(&mut self.random));
                vec![self.request(session, far, envelopes)]
            }
            2 => {
                let other = SessionId(any_number(&mut self.random));
                vec![self.request(other, sequence, envelopes)]
            }
            3 => {
                let next = [session.0.saturating_add(1), any_number(&mut self.random)][self.random.usize(..2)];
                (self.session, self.next) = (SessionId(next), Sequence(1));
                Vec::new()
            }
            4 if self.names > 1 => {
                self.name = self.random.usize(..self.names);
                self.next = Sequence(1);
                vec![self.request(session, Sequence(1), envelopes)]
            }
            _ => {
                self.next = sequence.next();
                vec![self.request(session, sequence, envelopes)]
            }
        }
    }

    /// One request under each of its names, if these are more than replicas remember: as small as can be, in a session
    /// that is open.
    pub fn crowd(&mut self, lowest_open: SessionId) -> Vec<Sealed<Request>> {
        if self.names <= CLIENTS_MAX || self.crowds == 0 || self.random.u8(..4) > 0 {
            return Vec::new();
        }
        self.crowds -= 1;
        let session = SessionId(lowest_open.0.saturating_add(self.random.u64(..SESSION_STEP_MAX / 2)));
        (0..self.names).map(|name| seal(name, session, Sequence(1), Bytes::new())).collect()
    }
}

/// A number from the whole range: as likely near one of the places where rules change as anywhere, and of any
/// magnitude.
fn any_number(random: &mut Rng) -> u64 {
    let places = [0, TODAY_US, SESSION_LEAP_MAX, SESSION_LEAP_MAX + SESSION_STEP_MAX, u64::MAX];
    let (place, distance) = (places[random.usize(..places.len())], random.u64(..) >> random.u32(..64));
    if random.bool() { place.saturating_add(distance) } else { place.saturating_sub(distance) }
}

/// Its identities are derived from their numbers. No honest frontend has one of this form.
fn named(name: usize) -> FrontendId {
    let mut id = [0xee; 32];
    id[..8].copy_from_slice(&(name as u64).to_be_bytes());
    FrontendId(id)
}

fn seal(name: usize, session: SessionId, sequence: Sequence, body: Bytes) -> Sealed<Request> {
    let id = RequestId { client: Client::Frontend(named(name)), session, sequence };
    Request { id, body }.seal(GROUP, &Key::frontend(named(name)))
}

/// Each takes as long as some hundred ordinary requests.
const CROWDS_MAX: u32 = 4;
