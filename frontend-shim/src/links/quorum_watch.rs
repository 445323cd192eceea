//! Takes channels of type etcdraft out of service while no quorum of their nodes answers.
//!
//! Peers of such channels read from one orderer and notice no stall. They rely on that orderer to end their streams
//! when it has had no leader for the channel's election timeout (fabric-channel/CONTRACT.md#deliver). Here the outage
//! begins when too few nodes were in reach within that time. `f` nodes cannot cause an outage: the others are a quorum.
//!
//! A node is in reach while it is connected, unless it has begun to send heartbeats and then falls silent. Heartbeats
//! wait neither for requests nor for a disk, so load, idleness and changes of leader do not matter. A node that sends
//! no heartbeats counts as gone only when its connections time out.
//!
//! Peers of BFT channels compare several orderers themselves, and Fabric's orderers keep their streams open.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fabric_channel::go_duration;
use mod_smart::{View, Voters};
use tokio::time::MissedTickBehavior;

use crate::channels::{Channel, Outage};
use crate::links::node_handle::NodeHandle;
use crate::links::subscriptions::Subscriptions;

/// Gives the members that the node in this process is linked with, itself included.
pub(crate) type Linked = Box<dyn Fn() -> Voters + Send + Sync>;

/// The task of one frontend that watches whether a quorum of nodes answers.
pub(crate) struct QuorumWatch {
    pub(crate) view: View,
    pub(crate) nodes: Vec<Arc<NodeHandle>>,
    pub(crate) subscriptions: Arc<Subscriptions>,
    /// Gives the members that the node in this process has consensus links with. Those links count for a quorum,
    /// because the node needs their votes to add blocks. Unset in a standalone frontend, which counts its own sessions
    /// instead.
    pub(crate) linked: Arc<OnceLock<Linked>>,
}

impl QuorumWatch {
    /// Checks at every tick which nodes answer, and sets the channels' outages. Never returns. Time is counted in
    /// ticks, so a pause of this process is not taken for silence of the nodes.
    pub(crate) async fn run(self) {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut unreachable_times = vec![Duration::ZERO; self.nodes.len()];
        loop {
            ticks.tick().await;
            let channels = self.subscriptions.channels();
            let timeouts: Vec<_> = channels.iter().map(|channel| channel.election_timeout()).collect();
            // A standalone frontend has no consensus links, so it judges from its sessions whether it serves a channel.
            // It therefore needs the nodes' heartbeats for channels of any consensus type.
            let has_verdict = self.linked.get().is_none() && channels.iter().any(|channel| channel.verdict().is_some());
            if has_verdict || timeouts.iter().any(Option::is_some) {
                self.update_unreachable_times(&mut unreachable_times);
            } else {
                unreachable_times.fill(Duration::ZERO);
            }
            for (channel, timeout) in channels.iter().zip(timeouts) {
                self.report(channel, &unreachable_times, timeout.unwrap_or(Duration::MAX));
            }
        }
    }

    /// Updates for how long each node has been unreachable: adds one tick for each node that is, and resets the time of
    /// the others.
    fn update_unreachable_times(&self, unreachable_times: &mut [Duration]) {
        let linked = self.linked.get().map(|linked| linked());
        for (node, unreachable_for) in self.nodes.iter().zip(unreachable_times) {
            node.ask_for_heartbeats();
            let is_connected = linked.map_or_else(|| node.is_connected(), |linked| linked.contains(node.replica));
            let is_in_reach = !node.take_missed_heartbeat() && is_connected;
            *unreachable_for = if is_in_reach { Duration::ZERO } else { unreachable_for.saturating_add(TICK) };
            node.are_heartbeats_missing
                .store(is_connected && *unreachable_for >= HEARTBEATS_MISSING_AFTER, Ordering::Relaxed);
        }
    }

    /// Whether enough nodes are reachable: a quorum, or for a standalone frontend as many as must acknowledge an
    /// envelope. Whether a standalone frontend gets blocks is checked separately, for the verdict on whether it serves
    /// the channel.
    fn is_enough(&self, in_reach: Voters) -> bool {
        if self.linked.get().is_some() { self.view.is_quorum(in_reach) } else { self.view.can_acknowledge(in_reach) }
    }

    fn report(&self, channel: &Channel, unreachable_times: &[Duration], timeout: Duration) {
        let heard = || self.view.replicas().filter(|replica| unreachable_times[replica.index()] < timeout);
        let (count, n) = (heard().count(), self.view.n());
        let is_lost = !self.is_enough(heard().collect());
        if is_lost {
            channel.note_absent(Outage::NoQuorum, self.subscriptions.names_outside(heard().collect()));
        }
        // With two consenters, neither can go on without the other, so Fabric's orderer keeps serving its readers. End
        // the readers' streams only if neither node answers.
        channel.set_outage(Outage::CutOff, is_lost && (n > 2 || count == 0));
        if !channel.set_outage(Outage::NoQuorum, is_lost) {
            return;
        }
        let id = channel.id();
        if is_lost {
            let timeout = go_duration::format(timeout);
            tracing::warn!(
                "channel {id}: no quorum: {count} of {n} nodes have answered within {timeout}; clients are sent to \
                 other orderers"
            );
        } else {
            tracing::info!("channel {id}: a quorum answers again; clients are served");
        }
    }
}

const TICK: Duration = Duration::from_millis(250);

/// How long a connected node must be silent before its heartbeats count as missing. Long enough for TCP to retransmit a
/// lost heartbeat several times.
const HEARTBEATS_MISSING_AFTER: Duration = Duration::from_secs(5);
