//! The buffer for the signed blocks that the nodes push for one channel ([`frontend_client::pushed_blocks`]).
//!
//! The links to the nodes fill it without waiting. It takes a *window* of block numbers that begins at the lowest
//! uncertified block. The collector moves the window as it certifies blocks, and then gives the nodes *credit*: the
//! permission to push up to the window's new end.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use frontend_client::message::{Bodies, Push};
use frontend_client::misbehaviour::Misbehaviour;
use frontend_client::pushed_blocks::PushedBlocks;
use mod_smart::{FrontendId, ReplicaId, View};
use replica_host::log::pace::LogPace;
use tokio::sync::Notify;

use crate::channels::Channel;
use crate::links::frame::ToNode;
use crate::links::node_handle::NodeHandle;

#[derive(Debug)]
pub(crate) struct Inbox {
    channel: Arc<Channel>,
    genesis: [u8; 32],
    nodes: Vec<Arc<NodeHandle>>,
    /// For each node, whether its channel of this name has another genesis block than ours.
    has_other_chain: Vec<AtomicBool>,
    other_chain_log: LogPace,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug)]
struct State {
    blocks: PushedBlocks,
    /// For each node, the block number below which it has been allowed to push.
    credited: Vec<u64>,
}

impl Inbox {
    pub(crate) fn new(
        channel: Arc<Channel>,
        genesis: [u8; 32],
        frontend: FrontendId,
        bodies: Bodies,
        view: View,
        nodes: Vec<Arc<NodeHandle>>,
    ) -> Self {
        let blocks = PushedBlocks::new(channel.ledger().certified_height(), frontend, bodies, view);
        let state = Mutex::new(State { blocks, credited: vec![0; nodes.len()] });
        let has_other_chain = nodes.iter().map(|_| AtomicBool::new(false)).collect();
        Self {
            channel,
            genesis,
            nodes,
            has_other_chain,
            other_chain_log: LogPace::default(),
            state,
            changed: Notify::new(),
        }
    }

    pub(crate) const fn channel(&self) -> &Arc<Channel> {
        &self.channel
    }

    /// The header hash of block 0 in the local ledger.
    pub(crate) const fn genesis(&self) -> [u8; 32] {
        self.genesis
    }

    pub(crate) fn nodes(&self) -> &[Arc<NodeHandle>] {
        &self.nodes
    }

    /// Buffers a signed block that a node has pushed. If the push violates the protocol, that is counted against the
    /// node.
    pub(crate) fn put(&self, node: &NodeHandle, push: Push) {
        let number = push.number;
        let (is_next, outcome) = {
            let blocks = &mut self.lock().blocks;
            (number == blocks.next(), blocks.put(node.replica, push))
        };
        if let Err((misbehaviour, what)) = outcome {
            self.complain(node, number, misbehaviour, &what);
        }
        if is_next {
            self.changed.notify_one();
        }
    }

    /// Records the genesis hash that a node reports for the channel, and warns if it differs from ours. `None` if the
    /// channel is not open at that node.
    pub(crate) fn note_genesis(&self, node: &NodeHandle, genesis: Option<[u8; 32]>) {
        let is_other = genesis.is_some_and(|theirs| theirs != self.genesis);
        let was_other = self.has_other_chain[node.replica.index()].swap(is_other, Ordering::Relaxed);
        if is_other
            && !was_other
            && let Some(held_back) = self.other_chain_log.due()
        {
            tracing::warn!(
                held_back,
                "channel {} began with another block at {} than here: remove and join it where the chain is the old one",
                self.channel.id(),
                node.record.name()
            );
        }
    }

    /// Reports a node's misbehaviour with a block. A wrong header is not held against a node that has another chain of
    /// this name, because ours may be the old chain.
    pub(crate) fn complain(&self, node: &NodeHandle, number: u64, misbehaviour: Misbehaviour, what: &str) {
        let has_other_chain = self.has_other_chain[node.replica.index()].load(Ordering::Relaxed);
        if !(has_other_chain && matches!(misbehaviour, Misbehaviour::WrongHeader)) {
            node.record.complain(misbehaviour, &format!("channel {}, block {number}: {what}", self.channel.id()));
        }
    }

    /// Waits until a node may have pushed something for the lowest uncertified block.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// What each node has pushed for the lowest uncertified block: its signed header, and perhaps the body.
    pub(crate) fn of_next(&self) -> Vec<(ReplicaId, Push)> {
        self.lock().blocks.of_next().map(|(replica, push)| (replica, push.clone())).collect()
    }

    /// Asks a node for the body of the lowest uncertified block. False if there is no session with the node, or the
    /// queue to it is full.
    pub(crate) fn fetch(&self, replica: ReplicaId) -> bool {
        let blocks = &mut self.lock().blocks;
        let fetch = ToNode::FetchBlock { channel: self.channel.id().clone(), number: blocks.next() };
        let is_sent = self.nodes[replica.index()].send(fetch.encode()).is_ok();
        if is_sent {
            blocks.on_asked(replica);
        }
        is_sent
    }

    /// Drops the body that a node has pushed for the lowest uncertified block, because it does not match the header.
    pub(crate) fn drop_body(&self, replica: ReplicaId) {
        self.lock().blocks.drop_body(replica);
    }

    /// Moves on after a block is certified. From then on the nodes may push `window_blocks` blocks ahead.
    pub(crate) fn advance(&self, window_blocks: u64) {
        self.lock().blocks.advance(window_blocks);
    }

    /// Skips the blocks below `number`. From then on the nodes may push `window_blocks` blocks ahead.
    pub(crate) fn skip_to(&self, number: u64, window_blocks: u64) {
        let blocks = &mut self.lock().blocks;
        while blocks.next() < number {
            blocks.advance(window_blocks);
        }
    }

    /// Allows nodes to push further blocks. To save messages, a node is told only once it has used up a quarter or more
    /// of the range that it may push ahead.
    pub(crate) fn extend_credit(&self) {
        let mut state = self.lock();
        let (next, until) = (state.blocks.next(), state.blocks.until());
        for node in &self.nodes {
            let credited = state.credited[node.replica.index()];
            if credited < until && credited.saturating_sub(next) <= (until - next) * 3 / 4 {
                self.credit(&mut state, node);
            }
        }
    }

    /// Subscribes to the channel at a node. This must be repeated for a new session, and for a node that has just
    /// joined the channel.
    pub(crate) fn on_connected(&self, node: &NodeHandle) {
        let mut state = self.lock();
        self.credit(&mut state, node);
    }

    /// Unsubscribes at all nodes. A node without a session has no subscription.
    pub(crate) fn unsubscribe(&self) {
        let unsubscribe = ToNode::Unsubscribe { channel: self.channel.id().clone() }.encode();
        for node in &self.nodes {
            let _ = node.send(unsubscribe.clone());
        }
    }

    fn credit(&self, state: &mut State, node: &NodeHandle) {
        let (from, until) = (state.blocks.next(), state.blocks.until());
        let subscribe = ToNode::Subscribe { channel: self.channel.id().clone(), from, until };
        state.credited[node.replica.index()] = if node.send(subscribe.encode()).is_ok() { until } else { 0 };
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
