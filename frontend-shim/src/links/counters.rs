//! The frontend's counters for each node.
//!
//! A node's misbehaviour is counted every time, and logged at most once in `REPORT_INTERVAL` for each kind. The
//! counters go to the status page and decide nothing.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use frontend_client::limits::REPORT_INTERVAL;
use frontend_client::misbehaviour::Misbehaviour;
use mod_smart::ReplicaId;
use serde::{Deserialize, Serialize};

/// Everything a frontend counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrontendCounters {
    /// Requests that were sent to the nodes, and that too few of them have acknowledged so far.
    pub requests_in_flight: u64,
    /// The bytes of the envelopes that the frontend has accepted and that too few nodes have stored so far.
    pub submitted_bytes: u64,
    /// Envelopes that enough nodes have stored, so that their clients got SUCCESS.
    pub envelopes_held: u64,
    /// Envelopes that were refused because too many others were waiting for the nodes.
    pub envelopes_overloaded: u64,
    /// Envelopes whose clients were told that no acknowledgement came.
    pub envelopes_timed_out: u64,
    /// Envelopes that were answered with SUCCESS because another node's frontend had submitted the same envelope.
    #[serde(default)]
    pub envelopes_shared: u64,
    /// Envelopes that were forwarded to the frontend of the consensus leader, for it to submit.
    #[serde(default)]
    pub envelopes_forwarded: u64,
    /// How often this frontend left an envelope to another node's frontend, which did not get it ordered in time.
    #[serde(default)]
    pub envelopes_overdue: u64,
    /// Envelopes that the leader's request named only by digest, and that this frontend supplied from its clients'
    /// copies.
    #[serde(default)]
    pub envelopes_restored: u64,
    /// Requests, each a signed batch of envelopes, that were sent to the nodes.
    pub requests_sent: u64,
    /// Requests sent again to a node.
    pub requests_resent: u64,
    /// The nodes, in replica order.
    pub nodes: Vec<NodeCounters>,
    /// The channels, by name.
    pub channels: Vec<ChannelCounters>,
}

/// What a frontend has seen of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCounters {
    /// The node's replica number.
    pub replica: u16,
    /// The node's name in log lines.
    pub name: String,
    /// Whether the frontend has a session with the node.
    pub connected: bool,
    /// Whether the node is too slow to read the frames that are queued for it.
    pub lagging: bool,
    /// The sessions that the frontend has opened with the node.
    pub sessions: u64,
    /// Requests that the node has acknowledged.
    pub held: u64,
    /// Requests that the node was too loaded to take.
    pub overloaded: u64,
    /// Blocks that the node has pushed.
    pub pushes: u64,
    /// Block signatures that did not verify, or were another node's.
    pub wrong_signatures: u64,
    /// Pushed headers that differed from the certified header, or from the node's own earlier push.
    pub wrong_headers: u64,
    /// Pushed bodies that did not belong to their header.
    pub wrong_bodies: u64,
    /// Block bodies that the node did not send, although it was asked for them or it was its turn among the nodes to
    /// send one.
    pub silent_bodies: u64,
    /// Blocks that the node pushed although they were not asked for.
    pub beyond_credit: u64,
    /// Frames from the node that were malformed or out of place.
    pub garbage: u64,
    /// Sessions that the node refused.
    pub refused: u64,
}

/// The counts of the task that collects one channel's blocks from the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelCounters {
    pub channel: String,
    /// Blocks certified by this collector since it started.
    pub certified: u64,
    /// Block bodies that the collector had to request from a node.
    pub bodies_fetched: u64,
    /// Why the collector has stopped, if it has.
    pub stopped: Option<String>,
}

/// The frontend's running counts for one node. [`NodeCounters`] is a snapshot of them.
#[derive(Debug)]
pub struct NodeRecord {
    replica: ReplicaId,
    name: String,
    pub(crate) connected: AtomicBool,
    pub(crate) lagging: AtomicBool,
    pub(crate) sessions: AtomicU64,
    pub(crate) held: AtomicU64,
    pub(crate) overloaded: AtomicU64,
    pub(crate) pushes: AtomicU64,
    misbehaviour_counts: [AtomicU64; Misbehaviour::KINDS],
    logged: Mutex<[Option<Instant>; Misbehaviour::KINDS]>,
}

impl NodeRecord {
    /// An empty record of the replica that log lines call `name`.
    #[must_use]
    pub fn new(replica: ReplicaId, name: String) -> Self {
        Self {
            replica,
            name,
            connected: AtomicBool::new(false),
            lagging: AtomicBool::new(false),
            sessions: AtomicU64::new(0),
            held: AtomicU64::new(0),
            overloaded: AtomicU64::new(0),
            pushes: AtomicU64::new(0),
            misbehaviour_counts: [const { AtomicU64::new(0) }; Misbehaviour::KINDS],
            logged: Mutex::new([None; Misbehaviour::KINDS]),
        }
    }

    #[must_use]
    pub const fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// The node's name in log lines.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Counts a violation of the protocol by this node, and logs it unless the same kind was logged for this node
    /// within `REPORT_INTERVAL`.
    pub fn complain(&self, misbehaviour: Misbehaviour, detail: &dyn std::fmt::Display) {
        let count = self.misbehaviour_counts[misbehaviour as usize].fetch_add(1, Ordering::Relaxed) + 1;
        if self.is_due(misbehaviour) {
            tracing::warn!("{} {misbehaviour} ({count} so far): {detail}", self.name);
        }
    }

    /// How often the node has shown this misbehaviour.
    #[must_use]
    pub fn count(&self, misbehaviour: Misbehaviour) -> u64 {
        self.misbehaviour_counts[misbehaviour as usize].load(Ordering::Relaxed)
    }

    /// The present counts, for the status page.
    #[must_use]
    pub fn snapshot(&self) -> NodeCounters {
        NodeCounters {
            replica: self.replica.0,
            name: self.name.clone(),
            connected: self.connected.load(Ordering::Relaxed),
            lagging: self.lagging.load(Ordering::Relaxed),
            sessions: self.sessions.load(Ordering::Relaxed),
            held: self.held.load(Ordering::Relaxed),
            overloaded: self.overloaded.load(Ordering::Relaxed),
            pushes: self.pushes.load(Ordering::Relaxed),
            wrong_signatures: self.count(Misbehaviour::WrongSignature),
            wrong_headers: self.count(Misbehaviour::WrongHeader),
            wrong_bodies: self.count(Misbehaviour::WrongBody),
            silent_bodies: self.count(Misbehaviour::SilentBody),
            beyond_credit: self.count(Misbehaviour::BeyondCredit),
            garbage: self.count(Misbehaviour::Garbage),
            refused: self.count(Misbehaviour::Refused),
        }
    }

    fn is_due(&self, misbehaviour: Misbehaviour) -> bool {
        let now = Instant::now();
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        let last = &mut logged[misbehaviour as usize];
        if last.is_some_and(|last| now.duration_since(last) < REPORT_INTERVAL) {
            return false;
        }
        *last = Some(now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_misbehaviour_is_counted_and_the_first_of_an_interval_logged() {
        let record = NodeRecord::new(ReplicaId(2), "node 3".to_owned());
        for _ in 0..5 {
            record.complain(Misbehaviour::WrongHeader, &"block 7");
        }
        record.complain(Misbehaviour::Refused, &"another group");
        assert_eq!((record.count(Misbehaviour::WrongHeader), record.count(Misbehaviour::Refused)), (5, 1));
        assert!(!record.is_due(Misbehaviour::WrongHeader), "logged just now");
        assert!(record.is_due(Misbehaviour::Garbage));
        let snapshot = record.snapshot();
        assert_eq!((snapshot.wrong_headers, snapshot.refused, snapshot.garbage), (5, 1, 0));
    }
}
