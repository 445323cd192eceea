//! A small world for the core, in which every message is bytes. One seed determines the whole run.

mod application;
mod shell;
mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::replica::Founding;
use mod_smart::{
    Action, Answer, Client, Digest, Event, FrontendId, InstanceId, Limits, Message, Misbehaviour, Recipients,
    Recovered, Regency, Replica, ReplicaId, Request, RequestId, Sealed, StableCheckpoint, Time, View,
};

use self::application::Delivered;
use self::shell::Said;
use crate::kit::disk::{Checkpoint, Disk};
use crate::kit::keys::request;

pub use self::application::CHANGING_PAGE_EVERY;
pub use crate::kit::keys::{GROUP, Key, Keys};
pub use steps::{SECOND, check_all_delivered, check_no_reports, load, load_every, regency, submit};

#[derive(Default)]
pub struct Node {
    pub replica: Option<Replica>,
    pub disk: Disk,
    pub delivered: Delivered,
    /// What the node has delivered tentatively beyond its decided deliveries.
    pub ahead: Delivered,
    pub reports: Vec<Misbehaviour>,
    /// How often the node was started. Its messages to itself from before a crash do not arrive after the crash.
    life: u64,
    /// The last life of every other node that it heard of.
    lives: BTreeMap<ReplicaId, u64>,
    /// Everything that the node ever signed, whatever became of its disk.
    pub said: Said,
    /// Bytes that the node's application adds to its state. A node with another number has diverged.
    pub padding: usize,
    /// Pages that the node's application adds to its state, which is then cut by piece.
    pub pages: usize,
    pub skips_checkpoints: bool,
    /// How long the node takes to save a checkpoint, during which it skips other checkpoints.
    pub save_time: Duration,
    saving_until: Time,
    /// The bytes that the node can receive in a second from all other nodes together, if that is bounded.
    pub downlink: Option<u32>,
    receiving_until: Time,
    /// How long the node holds back each chunk that it sends.
    pub chunk_delay: Duration,
    /// Whether no journal commit completes, so that none of the node's actions is performed.
    pub is_disk_stalled: bool,
    /// If the node lies: rewrites or drops each message that it sends.
    pub lie: Option<fn(Message) -> Option<Message>>,
}

impl Node {
    /// When a message that is sent now has passed its downlink, behind all earlier ones.
    fn receive(&mut self, now: Time, bytes: usize) -> Time {
        let Some(downlink) = self.downlink else { return now };
        self.receiving_until = self.receiving_until.max(now).after(SECOND * bytes as u32 / downlink);
        self.receiving_until
    }
}

pub struct World {
    pub view: View,
    pub limits: Limits,
    pub now: Time,
    pub nodes: Vec<Node>,
    pub held: BTreeMap<Digest, BTreeSet<ReplicaId>>,
    /// Who delivered a history tentatively, by its last instance and its requests, and in which regencies.
    pub foretold: BTreeMap<(InstanceId, Vec<Digest>), BTreeMap<ReplicaId, Regency>>,
    /// How often a node took back what it had delivered tentatively.
    pub retractions: usize,
    pub answers: Vec<(ReplicaId, RequestId, Answer)>,
    /// Whether the hosts send early proposals, and how many they have sent.
    pub proposes_early: bool,
    pub early_proposals: u64,
    /// Whether the hosts look for the chunks of a transfer in their own states.
    pub reuses_chunks: bool,
    /// An adversary that sends the same decisions just before any other node does.
    pub front_runner: Option<ReplicaId>,
    pub loss_percent: u64,
    pub cut: BTreeSet<(ReplicaId, ReplicaId)>,
    /// Chunks that were sent, by who sent them.
    pub chunks_sent: BTreeMap<ReplicaId, usize>,
    queue: BTreeMap<(Time, u64), (ReplicaId, Packet)>,
    counter: u64,
    random: u64,
}

pub enum Packet {
    Bytes(ReplicaId, Bytes),
    /// A message, with the life of its sender. A link delivers nothing from an earlier life after something from a
    /// later one.
    Sent(ReplicaId, u64, Bytes),
    Request(Bytes),
    Connected(ReplicaId),
    /// What a node tells itself, in this life.
    Own(u64, Box<Own>),
}

pub enum Own {
    Event(Event),
    /// A checkpoint has reached the disk.
    Saved(Checkpoint, Option<StableCheckpoint>),
}

impl World {
    /// A group in which everybody remembers that it is new.
    pub fn new(view: View, limits: Limits, seed: u64) -> Self {
        let mut world = Self::empty(view, limits, seed);
        for me in world.view.replicas() {
            world.nodes[me.index()].replica = Some(Replica::new(me, world.view.clone(), world.limits.clone()));
        }
        world
    }

    /// A group whose members were never started.
    pub fn empty(view: View, limits: Limits, seed: u64) -> Self {
        Self {
            nodes: view.replicas().map(|_| Node { padding: 100, ..Node::default() }).collect(),
            view,
            limits,
            now: Time(0),
            held: BTreeMap::new(),
            foretold: BTreeMap::new(),
            retractions: 0,
            answers: Vec::new(),
            proposes_early: false,
            early_proposals: 0,
            reuses_chunks: true,
            front_runner: None,
            loss_percent: 0,
            cut: BTreeSet::new(),
            chunks_sent: BTreeMap::new(),
            queue: BTreeMap::new(),
            counter: 0,
            random: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1,
        }
    }

    pub fn flat(n: usize, seed: u64) -> Self {
        Self::new(View::flat(GROUP, n).unwrap(), Limits::default(), seed)
    }

    pub fn random(&mut self, below: u64) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % below
    }

    pub fn request(client: u8, sequence: u64) -> Sealed<Request> {
        Self::request_in_session(client, 1, sequence)
    }

    pub fn request_in_session(client: u8, session: u64, sequence: u64) -> Sealed<Request> {
        let client = Client::Frontend(FrontendId([client; 32]));
        request(client, session, sequence, format!("body {client} {session} {sequence}"))
    }

    /// A replica asks, as a client of its own, that the leader of this regency be followed by another.
    pub fn hand_over(client: u16, regency: u64, to: u16) -> Sealed<Request> {
        request(Client::Replica(ReplicaId(client)), 1 + regency, 1, format!("hand over {regency} to {to}"))
    }

    /// A client sends a request to these replicas.
    pub fn submit_to(&mut self, request: &Sealed<Request>, replicas: impl IntoIterator<Item = u16>) {
        for to in replicas {
            self.post(ReplicaId(to), Packet::Request(request.bytes().clone()));
        }
    }

    pub fn submit(&mut self, request: &Sealed<Request>) {
        self.submit_to(request, 0..self.view.n() as u16);
    }

    pub fn post(&mut self, to: ReplicaId, packet: Packet) {
        self.post_at(self.now, to, packet);
    }

    fn post_at(&mut self, at: Time, to: ReplicaId, packet: Packet) {
        let delay = Duration::from_micros(100 + self.random(2_000));
        self.counter += 1;
        self.queue.insert((at.after(delay), self.counter), (to, packet));
    }

    fn tell_itself(&mut self, me: ReplicaId, own: Own) {
        self.post(me, Packet::Own(self.nodes[me.index()].life, Box::new(own)));
    }

    fn save_slowly(&mut self, me: ReplicaId, checkpoint: Checkpoint) {
        let node = &mut self.nodes[me.index()];
        if node.saving_until <= self.now {
            (node.saving_until, self.counter) = (self.now.after(node.save_time), self.counter + 1);
            let saved = Packet::Own(node.life, Box::new(Own::Saved(checkpoint, None)));
            self.queue.insert((node.saving_until, self.counter), (me, saved));
        }
    }

    pub fn node(&self, node: u16) -> &Node {
        &self.nodes[usize::from(node)]
    }

    pub fn replica(&self, node: u16) -> &Replica {
        self.node(node).replica.as_ref().unwrap()
    }

    pub fn crash(&mut self, node: u16) {
        self.nodes[usize::from(node)].replica = None;
    }

    /// Starts a node from its newest checkpoint and its journal.
    pub fn restart(&mut self, node: u16) {
        let recovered = self.begin_life(node);
        let mut actions = Vec::new();
        let replica = recovered.finish(&mut actions);
        self.live(node, replica, actions);
    }

    /// Starts a node that finds no journal on its disk: it is new, or something was lost.
    pub fn start_silent(&mut self, node: u16) {
        self.start_knowing(node, Founding::Unknown);
    }

    /// Starts a node that finds no journal on its disk, and whose host knows `founding` about the group's beginning.
    pub fn start_knowing(&mut self, node: u16, founding: Founding) {
        self.nodes[usize::from(node)].disk.journal.clear();
        let recovered = self.begin_life(node).knowing(founding);
        self.nodes[usize::from(node)].said.forget();
        let nonce = 1 + self.random(u64::MAX - 1);
        let mut actions = Vec::new();
        let replica = recovered.finish_silent(nonce, &mut actions);
        self.live(node, replica, actions);
    }

    /// Everything on the disk of a node is gone.
    pub fn wipe(&mut self, node: u16) {
        self.crash(node);
        self.nodes[usize::from(node)].disk = Disk::default();
        for holders in self.held.values_mut() {
            holders.remove(&ReplicaId(node));
        }
    }

    /// Restores the node's application and replays its journal.
    fn begin_life(&mut self, node: u16) -> Recovered {
        let (me, mut actions) = (&mut self.nodes[usize::from(node)], Vec::new());
        me.life += 1;
        me.ahead.clear();
        me.delivered = me.disk.newest().map_or(Vec::new(), |newest| application::restore(newest.application.clone()));
        me.disk.check_encoding();
        let recovered = me.disk.recover(ReplicaId(node), &self.view, &self.limits, &mut actions);
        self.perform(ReplicaId(node), actions);
        recovered
    }

    fn live(&mut self, node: u16, replica: Replica, actions: Vec<Action>) {
        let me = ReplicaId(node);
        self.nodes[me.index()].replica = Some(replica);
        self.perform(me, actions);
        for peer in self.view.replicas().filter(|peer| *peer != me) {
            self.post(me, Packet::Connected(peer));
            self.post(peer, Packet::Connected(me));
        }
    }

    /// Runs the world for `span`.
    pub fn run(&mut self, span: Duration) {
        self.run_until(span, |_| false);
    }

    /// Runs the world for `span`, or until `is_so` holds. Returns whether it held.
    pub fn run_until(&mut self, span: Duration, is_so: impl Fn(&Self) -> bool) -> bool {
        let end = self.now.after(span);
        let mut steps = 0_u64;
        loop {
            if is_so(self) {
                return true;
            }
            steps += 1;
            // A replica whose deadline stays in the past, as that of a lagging one can, would spin.
            assert!(steps < 5_000_000, "the world does not become quiescent at {:?}", self.now);
            let packet = self.queue.first_key_value().map(|((at, _), _)| *at);
            let wake = self.nodes.iter().filter_map(|n| n.replica.as_ref()).map(Replica::deadline).min();
            let next = [packet, wake].into_iter().flatten().min().map(|at| at.max(self.now));
            let Some(next) = next.filter(|at| *at <= end) else {
                self.now = end;
                return false;
            };
            self.now = next;
            if packet.is_some_and(|at| at <= next) {
                let (_, (to, packet)) = self.queue.pop_first().unwrap();
                self.arrive(to, packet);
            } else {
                for id in self.view.clone().replicas() {
                    let due = self.nodes[id.index()].replica.as_ref().is_some_and(|r| r.deadline() <= next);
                    if due {
                        self.handle(id, Event::Wake);
                    }
                }
            }
        }
    }

    fn arrive(&mut self, to: ReplicaId, packet: Packet) {
        if self.nodes[to.index()].replica.is_none() {
            return;
        }
        let event = match packet {
            Packet::Sent(from, life, bytes) => {
                let last = self.nodes[to.index()].lives.entry(from).or_default();
                if life < *last {
                    return;
                }
                *last = life;
                return self.arrive(to, Packet::Bytes(from, bytes));
            }
            Packet::Bytes(from, bytes) => {
                Event::Message(Sealed::<Message>::open(bytes, from, &self.view, &Keys).expect("only good bytes here"))
            }
            Packet::Request(bytes) => Event::Request(Sealed::<Request>::open(bytes, GROUP, &Keys).unwrap()),
            Packet::Connected(peer) => Event::Connected(peer),
            Packet::Own(life, own) if life == self.nodes[to.index()].life => self.do_own(to, *own),
            Packet::Own(..) => return,
        };
        self.handle(to, event);
    }

    pub fn handle(&mut self, id: ReplicaId, event: Event) {
        let mut actions = Vec::new();
        let replica = self.nodes[id.index()].replica.as_mut().unwrap();
        if self.proposes_early {
            replica.enable_early_proposals();
        }
        replica.enable_checkpoint_backoff();
        if self.reuses_chunks {
            replica.enable_chunk_reuse();
        }
        replica.handle(self.now, event, &mut actions);
        replica.invariants().unwrap();
        for proposal in replica.take_early_proposals().collect::<Vec<_>>() {
            self.early_proposals += 1;
            self.send(id, Recipients::Others, proposal);
        }
        if !self.nodes[id.index()].is_disk_stalled {
            self.perform(id, actions);
        }
    }

    /// No two replicas delivered different batches for one instance, and nothing was delivered twice.
    pub fn check_safety(&self) {
        let mut decided: BTreeMap<InstanceId, &Vec<Digest>> = BTreeMap::new();
        for node in &self.nodes {
            let mut seen = BTreeSet::new();
            for (at, (instance, digests)) in node.delivered.iter().enumerate() {
                assert_eq!(instance.0, at as u64 + 1, "delivery is in order and without gaps");
                assert!(digests.iter().all(|digest| seen.insert(*digest)), "a request is delivered twice");
                assert_eq!(*decided.entry(*instance).or_insert(digests), digests, "a fork at {instance}");
            }
        }
    }

    /// A history that a quorum delivered tentatively, in whatever regencies, is the history: a peer that is shown the
    /// signatures of all of them sees no regency.
    pub fn check_finality(&self) {
        let longest = self.nodes.iter().map(|node| &node.delivered).max_by_key(|delivered| delivered.len()).unwrap();
        let history = |upto: InstanceId| longest.iter().take(upto.0 as usize).flat_map(|(_, digests)| digests.clone());
        for ((instance, foretold), by) in &self.foretold {
            let voters = by.keys().copied().collect();
            if self.view.is_quorum(voters) && instance.0 <= longest.len() as u64 {
                assert!(
                    history(*instance).eq(foretold.iter().copied()),
                    "{instance} was final, and is another: {by:?}"
                );
            }
        }
    }

    pub fn delivered(&self, node: u16) -> Vec<Digest> {
        self.nodes[usize::from(node)].delivered.iter().flat_map(|(_, digests)| digests.clone()).collect()
    }

    /// Everything that `f + 1` replicas promised to hold was delivered by all that run.
    pub fn check_promises(&self) {
        let any_correct = self.view.f() + 1;
        for (node, _) in self.nodes.iter().enumerate().filter(|(_, state)| state.replica.is_some()) {
            let delivered: BTreeSet<Digest> = self.delivered(node as u16).into_iter().collect();
            for (digest, holders) in &self.held {
                let promised = holders.len() >= any_correct;
                assert!(!promised || delivered.contains(digest), "replica {node} lacks {digest}");
            }
        }
    }
}
