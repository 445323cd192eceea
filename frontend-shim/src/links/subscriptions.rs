//! Passes the blocks and reports that the nodes send to the channels of a frontend.
//!
//! A frontend serves the channels that its own operator gave it. A channel takes envelopes once `f + 1` nodes report it
//! as open with the same genesis block as here: one of them is correct. A standalone frontend refuses envelopes while
//! some node lacks the channel or reports that it does not serve it, and the nodes that serve it are too few to
//! acknowledge an envelope.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use block_store::group::OrderingGroup;
use blockcutter::Level;
use channel_life::report::{FrontendReport, is_unserved};
use channel_life::serving::Claim;
use fabric_proto::ChannelId;
use fabric_proto::block::Tip;
use frontend_client::message::Push;
use frontend_client::misbehaviour::Misbehaviour;
use mod_smart::{ReplicaId, Voters};

use crate::channels::{Channel, Outage};
use crate::links::frame::{CHANNELS_MAX, Opened};
use crate::links::inbox::Inbox;
use crate::links::node_handle::NodeHandle;
use crate::links::sequence_bases::SequenceBases;

/// The channels that a frontend is subscribed to, and what each node has reported about them.
#[derive(Debug)]
pub(crate) struct Subscriptions {
    group: Arc<OrderingGroup>,
    /// The offsets that tell each channel's requests from those of an earlier channel of the same name. They are
    /// updated from the nodes' reports. `None` inside a node, whose own replica supplies them.
    sequence_bases: Option<Arc<SequenceBases>>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    inboxes: BTreeMap<ChannelId, Arc<Inbox>>,
    /// For each replica, the channels that it reports as open. This includes channels that the frontend does not have
    /// yet, because a node reports each channel only once.
    opened: Vec<BTreeMap<ChannelId, Opened>>,
    /// The channels that were removed from this frontend. Late pushes of their blocks are no misbehaviour.
    removed: BTreeSet<ChannelId>,
    /// The subscribed channels that enough nodes have at some time reported as open.
    were_open: BTreeSet<ChannelId>,
    /// For each replica, the highest level, or version of the ordering rules, that it has reported as in force.
    levels: Vec<Level>,
    /// For each replica, the latest report in this session of which channels it serves. An empty report if the node
    /// sends none, and `None` until that is known.
    reports: Vec<Option<FrontendReport>>,
    /// For each replica, the newest block of each channel in its latest report. These are kept apart from `reports`, so
    /// that a new block alone does not count as a changed report.
    tips: Vec<BTreeMap<ChannelId, Tip>>,
}

impl State {
    fn has_opened(&self, node: ReplicaId, inbox: &Inbox) -> bool {
        self.opened[node.index()].get(inbox.channel().id()).is_some_and(|opened| opened.genesis == inbox.genesis())
    }
}

impl Subscriptions {
    pub(crate) fn new(group: Arc<OrderingGroup>, sequence_bases: Option<Arc<SequenceBases>>) -> Self {
        let n = group.view().n();
        let (opened, levels, reports) = (vec![BTreeMap::new(); n], vec![Level::FIRST; n], vec![None; n]);
        let state = State {
            inboxes: BTreeMap::new(),
            opened,
            removed: BTreeSet::new(),
            were_open: BTreeSet::new(),
            levels,
            reports,
            tips: vec![BTreeMap::new(); n],
        };
        Self { group, sequence_bases, state: Mutex::new(state) }
    }

    /// Subscribes to a channel at every connected node; the other nodes follow when their sessions begin. Returns false
    /// if the channel is subscribed to already.
    pub(crate) fn add(&self, inbox: Arc<Inbox>) -> bool {
        let id = inbox.channel().id().clone();
        let mut state = self.lock();
        if state.inboxes.contains_key(&id) {
            return false;
        }
        inbox.channel().level().on_reported(self.level(&state));
        state.inboxes.insert(id.clone(), inbox.clone());
        self.apply_node_reports(&mut state, &inbox);
        drop(state);
        inbox.extend_credit();
        true
    }

    /// Unsubscribes from a channel at all nodes.
    pub(crate) fn remove(&self, id: &ChannelId) {
        let mut state = self.lock();
        state.were_open.remove(id);
        let removed = state.inboxes.remove(id);
        state.removed.extend(removed.as_ref().map(|_| id.clone()));
        drop(state);
        if let Some(inbox) = removed {
            inbox.channel().set_outage(Outage::Unserved, false);
            inbox.unsubscribe();
        }
    }

    /// Whether at least `f + 1` nodes report the channel as open, with the same genesis block as here.
    pub(crate) fn is_open(&self, id: &ChannelId) -> bool {
        let state = self.lock();
        let Some(inbox) = state.inboxes.get(id) else { return false };
        self.is_reported_open(&state, inbox)
    }

    /// The channels that are subscribed to.
    pub(crate) fn channels(&self) -> Vec<Arc<Channel>> {
        self.lock().inboxes.values().map(|inbox| Arc::clone(inbox.channel())).collect()
    }

    /// Removes all channels.
    pub(crate) fn clear(&self) {
        self.lock().inboxes.clear();
    }

    /// Asks a node whose session has just begun for the blocks of all channels.
    pub(crate) fn subscribe_all(&self, node: &NodeHandle) {
        let inboxes: Vec<_> = self.lock().inboxes.values().cloned().collect();
        for inbox in inboxes {
            inbox.on_connected(node);
        }
    }

    /// Replaces the list of a node's open channels with the one from its Welcome.
    pub(crate) fn on_welcome(&self, node: &NodeHandle, channels: Vec<Opened>) {
        self.lock().opened[node.replica.index()].clear();
        for opened in channels {
            self.note_opened(node, opened);
        }
    }

    /// Handles a channel that has opened at a node. The node may have joined it only now and ignored the earlier
    /// subscription, so that is repeated.
    pub(crate) fn on_opened(&self, node: &NodeHandle, opened: Opened) {
        if let Some(inbox) = self.note_opened(node, opened) {
            inbox.on_connected(node);
        }
    }

    /// Whether a node has reported so many open channels that the session must restart before one more is recorded. The
    /// new session's `Welcome` leaves out the channels that are gone. The bound differs from node to node, so that the
    /// sessions do not end together.
    pub(crate) fn has_too_many_channels(&self, node: &NodeHandle, id: &ChannelId) -> bool {
        let (state, at) = (self.lock(), node.replica.index());
        state.opened[at].len() >= CHANNELS_MAX / 2 + at && !state.opened[at].contains_key(id)
    }

    /// Records that a channel is open at a node. Returns the buffer for the channel's pushed blocks, if this frontend
    /// has the channel with the same genesis block.
    fn note_opened(&self, node: &NodeHandle, opened: Opened) -> Option<Arc<Inbox>> {
        let mut state = self.lock();
        state.opened[node.replica.index()].insert(opened.channel.clone(), opened.clone());
        let inbox = state.inboxes.get(&opened.channel).cloned();
        inbox.iter().for_each(|inbox| self.apply_node_reports(&mut state, inbox));
        inbox.filter(|inbox| inbox.genesis() == opened.genesis)
    }

    /// Records a node's report of which channels it serves, and updates the channels from it. `None` means that the
    /// node's session has ended.
    pub(crate) fn on_report(&self, node: &NodeHandle, mut report: Option<FrontendReport>) {
        let mut state = self.lock();
        state.tips[node.replica.index()] = report.as_mut().map(|it| std::mem::take(&mut it.tips)).unwrap_or_default();
        if state.reports[node.replica.index()] == report {
            return;
        }
        state.reports[node.replica.index()] = report;
        for inbox in state.inboxes.clone().values() {
            self.apply_node_reports(&mut state, inbox);
        }
    }

    /// Records that a node sends no reports. Such a node counts as serving every channel that is open at it.
    pub(crate) fn expect_no_report(&self, node: &NodeHandle) {
        if self.lock().reports[node.replica.index()].is_none() {
            self.on_report(node, Some(FrontendReport::default()));
        }
    }

    /// Updates a channel from the nodes' reports: the identities that sign its blocks, the offset that requests add to
    /// its config sequence, and whether it is open and served by enough nodes.
    fn apply_node_reports(&self, state: &mut State, inbox: &Inbox) {
        let (channel, id, view) = (inbox.channel(), inbox.channel().id(), self.group.view());
        for node in inbox.nodes() {
            inbox.note_genesis(node, state.opened[node.replica.index()].get(id).map(|opened| opened.genesis));
        }
        let reports =
            || view.replicas().zip(&state.reports).filter_map(|(node, report)| Some((node, report.as_ref()?)));
        for (node, report) in reports() {
            if let Some(consenter) = self.group.consenter(node) {
                channel.note_reported_signer(consenter, &report.signer);
            }
        }
        if let Some(sequence_bases) = &self.sequence_bases {
            let has_it = |node: ReplicaId| state.has_opened(node, inbox);
            let bases = reports().filter_map(|(node, report)| Some((node, *report.bases.get(id)?)));
            let bases =
                bases.filter(|(_, (genesis, _))| *genesis == inbox.genesis()).map(|(node, (_, base))| (node, base));
            sequence_bases.raise_base(id, view.highest_believable(bases).unwrap_or(0));
            // Until the channel has been open, ignore the nodes that lack it: they count as neither serving nor
            // refusing it.
            let counted = reports().filter(|(node, _)| has_it(*node) || state.were_open.contains(id));
            let serves = counted.map(|(node, report)| (node, has_it(node) && !report.unserved.contains(id)));
            let serves: Vec<_> = serves.collect();
            let is_unserved = is_unserved(view, serves.iter().copied());
            if is_unserved {
                let serving = serves.iter().filter(|(_, serves)| *serves).map(|(node, _)| *node).collect();
                channel.note_absent(Outage::Unserved, self.names_outside(serving));
            }
            if channel.set_outage(Outage::Unserved, is_unserved) && is_unserved {
                tracing::warn!("channel {id}: too few of its nodes serve it; envelopes are refused");
            }
        }
        if self.is_reported_open(state, inbox) {
            state.were_open.insert(id.clone());
            channel.on_reported_open();
        }
    }

    /// Names the nodes that are not in `nodes`, by their consenter ids.
    pub(crate) fn names_outside(&self, nodes: Voters) -> String {
        let others = self.group.view().replicas().filter(|node| !nodes.contains(*node));
        let names = others.filter_map(|node| Some(format!("node {}", self.group.consenter(node)?.id)));
        names.collect::<Vec<_>>().join(", ")
    }

    /// What a node reports of a channel: whether it has the channel, and how its chain compares with the local one.
    pub(crate) fn claim(&self, node: &NodeHandle, id: &ChannelId) -> Claim {
        let (state, at) = (self.lock(), node.replica.index());
        let report = state.reports[at].as_ref().filter(|_| !node.are_heartbeats_missing.load(Ordering::Relaxed));
        let Some(report) = report else { return Claim::Away };
        let Some((opened, inbox)) = state.opened[at].get(id).zip(state.inboxes.get(id)) else { return Claim::Lacks };
        match state.tips[at].get(id) {
            None if report.unserved.contains(id) => Claim::Lacks,
            _ if opened.genesis != inbox.genesis() => Claim::OtherChain,
            Some(tip) => Claim::of(*tip, inbox.channel().ledger().tip()),
            None => Claim::Had(opened.height),
        }
    }

    /// The subscribed channel of this name.
    pub(crate) fn channel(&self, id: &ChannelId) -> Option<Arc<Channel>> {
        Some(Arc::clone(self.lock().inboxes.get(id)?.channel()))
    }

    /// Records the level, or version of the ordering rules, that a node reports as in force.
    pub(crate) fn on_level(&self, node: &NodeHandle, level: Level) {
        let (mut state, level) = (self.lock(), level.min(Level::HIGHEST));
        if level > state.levels[node.replica.index()] {
            state.levels[node.replica.index()] = level;
            let vouched = self.level(&state);
            state.inboxes.values().for_each(|inbox| inbox.channel().level().on_reported(vouched));
        }
    }

    fn level(&self, state: &State) -> Level {
        Level::vouched(self.group.view(), |replica| state.levels[replica.index()])
    }

    /// Passes a pushed block to its channel's buffer. A push for a channel that was never subscribed to is
    /// misbehaviour.
    pub(crate) fn on_push(&self, node: &NodeHandle, push: Push) {
        node.record.pushes.fetch_add(1, Ordering::Relaxed);
        let inbox = self.lock().inboxes.get(&push.channel).cloned();
        match inbox {
            Some(inbox) => inbox.put(node, push),
            None if self.lock().removed.contains(&push.channel) => {}
            None => node.record.complain(Misbehaviour::BeyondCredit, &format!("channel {}", push.channel)),
        }
    }

    fn is_reported_open(&self, state: &State, inbox: &Inbox) -> bool {
        let says_so = |replica: &ReplicaId| state.has_opened(*replica, inbox);
        let has_reported = |replica: &ReplicaId| state.reports[replica.index()].is_some();
        let voters: Voters = self.group.view().replicas().filter(says_so).filter(has_reported).collect();
        self.group.view().is_any_correct(voters)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
