//! A laboratory node that runs the real core with the block cutter.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use blockcutter::{Ahead, CutBlock, Ordering, Output};
use frontend_client::finality::Finality;
use frontend_client::message::body_source;
use mod_smart::message::DecidedBatch;
use mod_smart::{Action, Decision, Event, FrontendId, InstanceId, Message, Recipients, Replica, ReplicaId, Time, View};
use replica_host::replica::actions::{Links, Peers, split};
use replica_host::replica::disk_thread::Batch;
use simulator::keys::Key;
use simulator::plan::GROUP;

use super::frame::{Frame, Push};
use super::links::Place;
use super::node::{Effect, Node};
use super::setup::{Bodies, Cost, Setup};
use super::view::limits_of;

/// A replica; its number is its place.
pub(super) struct CoreNode {
    me: ReplicaId,
    view: View,
    replica: Replica,
    ordering: Ordering,
    ahead: Ahead,
    bodies: Bodies,
    /// The clients to which blocks are pushed.
    clients: Vec<FrontendId>,
    cost: Cost,
    /// Events that wait for the replica, its own messages among them.
    own: VecDeque<Event>,
    /// Batches that wait for the disk.
    waiting: VecDeque<Batch<Vec<Action>>>,
    syncing: Vec<Action>,
    is_syncing: bool,
    /// The last blocks as they were pushed, for clients that lack a body.
    blocks: BTreeMap<u64, Push>,
    /// The last decisions, for replicas that a late message has left behind.
    decisions: BTreeMap<InstanceId, DecidedBatch>,
    complaint: Option<String>,
}

impl CoreNode {
    pub fn new(me: ReplicaId, view: View, ordering: Ordering, clients: Vec<FrontendId>, setup: &Setup) -> Self {
        let mut ahead = Ahead::default();
        ahead.on_delivered(InstanceId(0));
        Self {
            me,
            replica: Replica::new(me, view.clone(), limits_of(setup)),
            view,
            ordering,
            ahead,
            bodies: setup.bodies,
            clients,
            cost: setup.cost,
            own: VecDeque::new(),
            waiting: VecDeque::new(),
            syncing: Vec::new(),
            is_syncing: false,
            blocks: BTreeMap::new(),
            decisions: BTreeMap::new(),
            complaint: None,
        }
    }

    fn work(&mut self, now: Time, effects: &mut Vec<Effect>) {
        loop {
            while !self.is_syncing
                && let Some(Batch { records, then: actions }) = self.waiting.pop_front()
            {
                if records.is_empty() || self.cost.sync.is_zero() {
                    self.perform_all(actions, effects);
                    continue;
                }
                // One sync covers everything that waits.
                self.syncing = actions;
                self.syncing.extend(self.waiting.drain(..).flat_map(|batch| batch.then));
                self.is_syncing = true;
                effects.push(Effect::Sync);
            }
            let Some(event) = self.own.pop_front() else { return };
            let mut actions = Vec::new();
            self.replica.handle(now, event, &mut actions);
            self.waiting.extend(split(actions).into_iter().flatten());
        }
    }

    fn perform_all(&mut self, actions: Vec<Action>, effects: &mut Vec<Effect>) {
        for action in actions {
            match action {
                Action::Sign(to, statement) => {
                    effects.push(Effect::Worked(self.cost.sign));
                    let message = statement.sign(GROUP, self.me, &Key::vote(self.me));
                    self.send(to, message, effects);
                }
                Action::Send(to, message) => self.send(to, message, effects),
                Action::Deliver(decision) => self.deliver(&decision, effects),
                Action::DeliverTentatively(tentative) => {
                    let blocks = self.ahead.execute(&self.ordering, &tentative);
                    self.push_all(blocks, Finality::Tentative(tentative.regency), effects);
                }
                Action::Retract => self.ahead.retract(),
                Action::Report(misbehaviour) => {
                    self.complain(format!("{} accuses {}: {}", self.me, misbehaviour.replica, misbehaviour.kind));
                }
                Action::SendDecisions { to, from } => {
                    let known = self.decisions.range(from..).map(|(_, batch)| batch.clone());
                    let batches: Vec<DecidedBatch> = known.take(DECISIONS_SENT_MAX).collect();
                    self.send(Recipients::One(to), Message::Decisions(batches), effects);
                }
                // Clients here submit once and wait for blocks. No node restarts, so records only cost time, and none
                // lags enough to need a state transfer.
                Action::Answer(..)
                | Action::Persist(_)
                | Action::TakeCheckpoint { .. }
                | Action::KeepStable(_)
                | Action::Truncate(_)
                | Action::SendChunk { .. }
                | Action::FindChunks { .. }
                | Action::InstallPieces { .. }
                | Action::InstallState { .. } => {}
            }
        }
    }

    fn send(&mut self, to: Recipients, message: Message, effects: &mut Vec<Effect>) {
        NodeLinks { node: self, effects }.send(to, message);
    }

    fn deliver(&mut self, decision: &Decision, effects: &mut Vec<Effect>) {
        let mut outputs = Vec::new();
        for request in &decision.requests {
            let request = request.value();
            self.ordering.apply(decision.instance, request.id.client, &request.body, &mut outputs);
        }
        self.ahead.on_delivered(decision.instance);
        if decision.skipped > 0 {
            self.complain(format!("{} requests were ordered twice", decision.skipped));
        }
        let batch = DecidedBatch { proof: decision.proof.clone(), requests: decision.requests.clone() };
        self.decisions.insert(decision.instance, batch);
        while self.decisions.len() > DECISIONS_KEPT {
            self.decisions.pop_first();
        }
        let mut blocks = Vec::new();
        for output in outputs {
            match output {
                Output::Block(block) => blocks.push(block),
                Output::Skipped { reason, .. } => self.complain(format!("an envelope was skipped: {reason}")),
                // Blocks are cut by their size alone: the load of a world does not pause.
                _ => {}
            }
        }
        self.push_all(blocks, Finality::Decided, effects);
    }

    fn push_all(&mut self, blocks: Vec<CutBlock>, finality: Finality, effects: &mut Vec<Effect>) {
        for block in blocks {
            effects.push(Effect::Worked(self.cost.sign));
            let whole = Push::new(block, finality);
            for (client, id) in self.clients.iter().enumerate() {
                let is_source = body_source(*id, whole.number, &self.view) == self.me;
                let push = match self.bodies {
                    Bodies::Everybody => whole.clone(),
                    Bodies::InTurn if is_source => whole.clone(),
                    Bodies::InTurn => Push { data: None, ..whole.clone() },
                    Bodies::Embedded => Push { is_data_free: true, ..whole.clone() },
                };
                effects.push(Effect::Send(self.view.n() + client, Frame::Push(push)));
            }
            self.blocks.insert(whole.number, whole);
        }
        while self.blocks.len() > BLOCKS_KEPT {
            self.blocks.pop_first();
        }
    }

    fn complain(&mut self, what: String) {
        self.complaint.get_or_insert(what);
    }
}

struct NodeLinks<'a> {
    node: &'a mut CoreNode,
    effects: &'a mut Vec<Effect>,
}

impl Links for NodeLinks<'_> {
    fn me(&self) -> ReplicaId {
        self.node.me
    }

    fn transmit(&mut self, peers: Peers, message: &Message) {
        let frame = Frame::Message(Rc::new(message.clone()), message.encode().len());
        let peers = self.node.view.replicas().filter(|peer| peers.contains(*peer));
        self.effects.extend(peers.map(|peer| Effect::Send(peer.index(), frame.clone())));
    }

    fn loop_back(&mut self, event: Event) {
        self.node.own.push_back(event);
    }
}

impl Node for CoreNode {
    fn receive(&mut self, now: Time, from: Place, frame: Frame, effects: &mut Vec<Effect>) {
        match frame {
            Frame::Request(request) => self.own.push_back(Event::Request(request)),
            Frame::Message(message, _) => {
                let message = Rc::unwrap_or_clone(message);
                self.own.push_back(Event::Message(message.loop_back(ReplicaId(from as u16))));
            }
            Frame::FetchBody(number) => {
                let known = self.blocks.get(&number).cloned();
                effects.extend(known.map(|push| Effect::Send(from, Frame::Push(push))));
            }
            Frame::Step(..) | Frame::Push(_) => {}
        }
        self.work(now, effects);
    }

    fn synced(&mut self, now: Time, effects: &mut Vec<Effect>) {
        self.is_syncing = false;
        let actions = std::mem::take(&mut self.syncing);
        self.perform_all(actions, effects);
        self.work(now, effects);
    }

    fn deadline(&self) -> Option<Time> {
        Some(self.replica.deadline())
    }

    fn wake(&mut self, now: Time, effects: &mut Vec<Effect>) {
        self.own.push_back(Event::Wake);
        self.work(now, effects);
    }

    fn complaint(&self) -> Option<String> {
        let moved = self.replica.regency() != mod_smart::Regency(0);
        let moved = moved.then(|| format!("{} is in regency {}", self.me, self.replica.regency()));
        self.complaint.clone().or(moved)
    }
}

/// A client that lacks a body asks within seconds.
const BLOCKS_KEPT: usize = 4_096;

/// Enough for a replica that lags by seconds.
const DECISIONS_KEPT: usize = 1_024;
const DECISIONS_SENT_MAX: usize = 64;
