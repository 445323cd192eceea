//! A simulated frontend, which runs the product's client rules.
//!
//! It sends requests to every node until enough hold them ([`InFlight`]), and collects signed blocks until a quorum has
//! signed the same one ([`PushedBlocks`], [`Tally`], [`BodySearch`]). This file replaces only the product's sockets and
//! ledger. In the product a link that loses frames breaks, and lost frames are repeated on reconnection; so links
//! reconnect continually here.
//!
//! The product's timeouts suit a service that runs for years, so time passes faster for the rules here.

use std::sync::Arc;
use std::time::{Duration, Instant};

use block_store::body::read_body;
use bytes::Bytes;
use fabric_proto::block::{data_hash, is_config};
use fabric_proto::common::{BlockData, BlockHeader};
use frontend_client::body_search::{BodySearch, SourceTimings, search};
use frontend_client::in_flight::{Answered, InFlight, RequestSender};
use frontend_client::limits::WINDOW_BLOCKS_MAX;
use frontend_client::link::Mailbox;
use frontend_client::message::{Bodies, Push, RequestAnswer, body_source};
use frontend_client::pushed_blocks::PushedBlocks;
use frontend_client::tally::{Certified, SignatureVerifier, Tally};
use mod_smart::{
    Answer, Digest, FrontendId, ReplicaId, Request, RequestId, Sealed, SessionId, Signature, Time, View, Voters,
};
use prost::Message as _;

use crate::actor::BlockPush;
use crate::channel::genesis::channel;
use crate::keys::Key;
use crate::queue::Frame;

#[derive(Debug)]
pub(crate) struct Frontend {
    at: usize,
    view: View,
    /// An arbitrary origin: the rules see only the time since then.
    began: Instant,
    requests: InFlight<(), Key, Mailbox>,
    /// What the rules send to each node.
    outboxes: Vec<Mailbox>,
    is_session_ended: bool,
    /// Whose link breaks next, and when.
    breaks: (usize, Time),
    blocks: PushedBlocks,
    tally: Tally<BlockPush>,
    /// The next block once it is certified, while its body is missing.
    certified: Option<(Certified<BlockPush>, BodySearch)>,
    timings: SourceTimings,
    /// Configurations that it has seen come into force.
    pub sequence: u64,
    advanced_at: Time,
}

/// What a frontend asks the world to do.
#[derive(Debug)]
pub(crate) enum Effect {
    Send(ReplicaId, Frame),
    Acknowledged(RequestId, Digest),
    Certified(Vec<(ReplicaId, BlockPush)>),
}

impl Frontend {
    /// Starts a session on a channel with this genesis hash. The window bounds how far it numbers requests beyond the
    /// lowest unacknowledged one.
    pub fn new(at: usize, view: View, genesis: [u8; 32], session: SessionId, session_window: u64) -> Self {
        let id = id_of(at);
        let outboxes: Vec<_> = view.replicas().map(|_| Mailbox::default()).collect();
        let key = Arc::new(Key::frontend(id));
        let origin = RequestSender { view: view.clone(), frontend: id, key, session, session_window };
        let (began, timings) = (Instant::now(), SourceTimings::new(view.n()));
        let mut requests = InFlight::new(origin, outboxes.clone(), Arc::default());
        view.replicas().for_each(|replica| requests.on_connected(replica, began));
        Self {
            at,
            began,
            requests,
            outboxes,
            is_session_ended: false,
            breaks: (0, Time(0)),
            blocks: PushedBlocks::new(1, id, Bodies::Pushed, view.clone()),
            tally: Tally::new(1, genesis),
            certified: None,
            timings,
            sequence: 0,
            advanced_at: Time(0),
            view,
        }
    }

    pub fn id(&self) -> FrontendId {
        id_of(self.at)
    }

    /// How many requests wait for an acknowledgement.
    pub fn waiting(&self) -> usize {
        self.requests.unheld().len()
    }

    /// Requests that wait for an acknowledgement.
    pub fn unheld(&self) -> impl Iterator<Item = Sealed<Request>> {
        self.requests.unheld()
    }

    /// May another request go out?
    pub fn has_capacity(&self) -> bool {
        self.requests.has_room()
    }

    /// The number of the last block that is certified.
    pub const fn height(&self) -> u64 {
        self.blocks.next() - 1
    }

    /// Numbers a body, seals it and sends it to everybody.
    pub fn submit(&mut self, body: Bytes, now: Time, effects: &mut Vec<Effect>) -> Option<Sealed<Request>> {
        self.requests.submit(body, vec![()], self.time(now));
        self.send(effects);
        self.requests.unheld().next_back()
    }

    pub fn on_answer(
        &mut self,
        from: ReplicaId,
        id: RequestId,
        digest: Digest,
        answer: Answer,
        now: Time,
    ) -> Option<Effect> {
        let answer = RequestAnswer { session: id.session, sequence: id.sequence, digest, answer };
        match self.requests.on_answer(from, &answer, self.time(now)) {
            Answered::Nothing => None,
            Answered::Held(_) => Some(Effect::Acknowledged(id, digest)),
            Answered::SessionEnded => {
                self.is_session_ended = true;
                None
            }
        }
    }

    /// Have enough replicas said that the session has ended?
    pub const fn is_session_ended(&self) -> bool {
        self.is_session_ended
    }

    /// Starts a session with this number from the clock, after the end of a session or a restart. Unacknowledged
    /// requests are submitted again and are then in [`Self::unheld`].
    pub fn begin_session(&mut self, number: SessionId, now: Time, effects: &mut Vec<Effect>) {
        self.is_session_ended = false;
        self.requests.begin_session(number, self.time(now));
        self.send(effects);
    }

    /// Sends again what is due and asks for what is missing.
    pub fn on_wake(&mut self, now: Time, effects: &mut Vec<Effect>) {
        let time = self.time(now);
        if self.breaks.1 <= now {
            let replica = ReplicaId(self.breaks.0 as u16);
            self.breaks = ((self.breaks.0 + 1) % self.view.n(), now.after(LINKS_BREAK_AFTER / self.view.n() as u32));
            self.requests.on_connected(replica, time);
        }
        self.requests.on_wake(time);
        self.send(effects);
        if let Some((certified, body)) = &mut self.certified {
            let number = self.blocks.next();
            let pushed = self.blocks.of_next().map(|(replica, _)| replica).collect();
            body.on_traffic(&self.view, pushed, time, Default::default);
            body.go_on(certified.voters, &mut self.timings, time, |source| {
                self.blocks.on_asked(source);
                effects.push(Effect::Send(source, Frame::FetchBody(number)));
                true
            });
        } else if self.advanced_at.after(FOLLOW_AFTER) <= now {
            self.advanced_at = now;
            effects.extend(self.view.replicas().map(|to| Effect::Send(to, Frame::Follow(self.blocks.next()))));
        }
    }

    /// A replica tells of a block.
    pub fn on_push(&mut self, from: ReplicaId, push: BlockPush, now: Time, effects: &mut Vec<Effect>) {
        let Some(push) = in_program(push) else { return };
        // The error is a report of misbehaviour, which the simulator does not use.
        drop(self.blocks.put(from, push));
        while let Some(certified) = self.next_certified(self.time(now)) {
            self.advanced_at = now;
            effects.push(Effect::Certified(certified.voters.iter().zip(certified.signatures).collect()));
        }
    }

    /// The next block, if it has enough signatures and its body.
    fn next_certified(&mut self, time: Instant) -> Option<Certified<BlockPush>> {
        let (number, judge) = (self.blocks.next(), BlockKeys { at: self.at, view: &self.view });
        if self.certified.is_none() {
            let certified = self.tally.count(self.blocks.of_next(), &judge, |_, _, _| {})?;
            let source = body_source(self.id(), number, &self.view);
            self.certified = Some((certified, search(source, &self.timings, time)));
        }
        let (certified, body) = self.certified.as_mut()?;
        let with_body = self.blocks.of_next().filter(|(_, push)| push.data_hash == certified.data_hash);
        let bodies: Vec<_> = with_body.filter_map(|(replica, push)| Some((replica, push.body.clone()?))).collect();
        for (replica, bytes) in bodies {
            if let Some(data) = read_body(&bytes).ok().filter(|data| data_hash(&data.data) == certified.data_hash) {
                let (certified, body) = self.certified.take()?;
                body.end(replica, &mut self.timings, time);
                self.sequence += u64::from(is_config(&data.data));
                self.blocks.advance(WINDOW_BLOCKS_MAX);
                self.tally = Tally::new(number + 1, certified.header_hash(number));
                return Some(certified);
            }
            self.blocks.drop_body(replica);
            self.timings.skip(replica, time);
            body.on_wrong(replica, time);
        }
        None
    }

    /// What the rules have put into the outboxes goes out.
    fn send(&self, effects: &mut Vec<Effect>) {
        for (to, outbox) in self.view.replicas().zip(&self.outboxes) {
            effects.extend(outbox.take().into_iter().map(|request| Effect::Send(to, Frame::Submit(request))));
        }
    }

    /// The time as the program's rules see it.
    fn time(&self, now: Time) -> Instant {
        self.began + Duration::from_nanos(now.0) * HASTE
    }
}

/// Verifies block signatures with the simulated keys.
struct BlockKeys<'a> {
    at: usize,
    view: &'a View,
}

impl SignatureVerifier for BlockKeys<'_> {
    type Signed = BlockPush;

    fn verify(&self, replica: ReplicaId, _: &[u8], push: &Push) -> Result<BlockPush, String> {
        let header = BlockHeader {
            number: push.number,
            previous_hash: Bytes::copy_from_slice(&push.previous_hash),
            data_hash: Bytes::copy_from_slice(&push.data_hash),
        };
        let signature = Signature(push.signature[..].try_into().map_err(|_| "no signature")?);
        let (frontend, finality, metadata_value) = (self.at, push.finality, push.metadata_value.clone());
        let push = BlockPush { frontend, finality, header, metadata_value, data: None, signature };
        if push.is_signed_by(replica) { Ok(push) } else { Err("a wrong signature".to_owned()) }
    }

    fn certifies<'a>(&self, replicas: Voters, _: impl Iterator<Item = &'a BlockPush>) -> bool {
        self.view.is_delivery_quorum(replicas)
    }
}

/// Converts a push to the product's message. `None` if the header could not be encoded in one.
fn in_program(push: BlockPush) -> Option<Push> {
    Some(Push {
        channel: channel(),
        number: push.header.number,
        finality: push.finality,
        previous_hash: push.header.previous_hash[..].try_into().ok()?,
        data_hash: push.header.data_hash[..].try_into().ok()?,
        metadata_value: push.metadata_value,
        signature: Bytes::copy_from_slice(&push.signature.0),
        body: push.data.map(|data| BlockData { data }.encode_to_vec().into()),
    })
}

fn id_of(at: usize) -> FrontendId {
    FrontendId([at as u8 + 1; 32])
}

/// The factor by which time is accelerated for the rules.
const HASTE: u32 = 7;
/// How long all links together take to break, each once.
const LINKS_BREAK_AFTER: Duration = Duration::from_millis(400);
const FOLLOW_AFTER: Duration = Duration::from_millis(300);
