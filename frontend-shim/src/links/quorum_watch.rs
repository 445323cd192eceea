//! Takes channels of type etcdraft out of service while no quorum of their nodes answers.
//!
//! Peers of such channels read from one orderer and notice no stall. They rely on it to end their streams when it has
//! had no leader for the channel's election timeout (docs/fabric-contract.md#deliver). Here that is when the nodes that
//! were heard within this time are no quorum. Quiet nodes are pinged, so load, idleness and changes of leader do not
//! matter, and `f` nodes cannot cause an outage: the others are a quorum.
//!
//! Peers of BFT channels compare several orderers themselves, and Fabric's orderers keep their streams open.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fabric_channel::{ChannelConfig, ConsensusType, go_duration};
use mod_smart::{View, Voters};
use tokio::time::MissedTickBehavior;

use crate::channels::{Channel, Outage};
use crate::links::frame::ToNode;
use crate::links::node_handle::NodeHandle;
use crate::links::subscriptions::Subscriptions;

/// Gives the members that the node in this process is linked with, itself included.
pub(crate) type Linked = Box<dyn Fn() -> Voters + Send + Sync>;

/// The watch of one frontend.
pub(crate) struct QuorumWatch {
    pub(crate) view: View,
    pub(crate) nodes: Vec<Arc<NodeHandle>>,
    pub(crate) subscriptions: Arc<Subscriptions>,
    /// If set, other members count as silent: their votes do not reach our ledger.
    pub(crate) linked: Arc<OnceLock<Linked>>,
}

impl QuorumWatch {
    /// Never ends. Time is counted in ticks, so a pause of this process is not taken for silence of the nodes.
    pub(crate) async fn run(self) {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut silences = vec![Duration::ZERO; self.nodes.len()];
        let mut shortest_before = Duration::MAX;
        loop {
            ticks.tick().await;
            let channels = self.subscriptions.channels();
            let timeouts: Vec<_> = channels.iter().map(|channel| election_timeout(&channel.config())).collect();
            let shortest = timeouts.iter().flatten().copied().min().unwrap_or(Duration::MAX);
            if shortest < shortest_before {
                // So far the nodes were pinged too rarely for this timeout.
                silences.fill(Duration::ZERO);
            }
            shortest_before = shortest;
            if shortest < Duration::MAX {
                self.listen(&mut silences, shortest / PINGS_PER_TIMEOUT);
            }
            for (channel, timeout) in channels.iter().zip(timeouts) {
                self.report(channel, &silences, timeout.unwrap_or(Duration::MAX));
            }
        }
    }

    /// Advances each node's silence by a tick, and pings those that are quiet.
    fn listen(&self, silences: &mut [Duration], ping_after: Duration) {
        let linked = self.linked.get().map(|linked| linked());
        for (node, silence) in self.nodes.iter().zip(silences) {
            let is_heard = node.take_heard() && linked.is_none_or(|linked| linked.contains(node.replica));
            *silence = if is_heard { Duration::ZERO } else { silence.saturating_add(TICK) };
            if *silence >= ping_after {
                // Without a session there is nobody to ask.
                let _ = node.send(ToNode::Ping(0).encode());
            }
        }
    }

    fn report(&self, channel: &Channel, silences: &[Duration], timeout: Duration) {
        let heard = || self.view.replicas().filter(|replica| silences[replica.index()] < timeout);
        let (count, n) = (heard().count(), self.view.n());
        let is_lost = !self.view.is_quorum(heard().collect());
        // Of two consenters neither goes on without the other, and Fabric's orderer keeps its readers.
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

/// How long an orderer of Fabric goes without word of a leader, at the least, before it stands for election. None on
/// type BFT.
fn election_timeout(config: &ChannelConfig) -> Option<Duration> {
    let ConsensusType::EtcdRaft { metadata } = config.consensus() else { return None };
    let configured = metadata.options.as_ref().and_then(|options| {
        go_duration::parse_positive(&options.tick_interval).ok()?.checked_mul(options.election_tick)
    });
    Some(configured.filter(|timeout| !timeout.is_zero()).unwrap_or(ELECTION_TIMEOUT_DEFAULT).max(ELECTION_TIMEOUT_MIN))
}

const TICK: Duration = Duration::from_millis(250);

/// A node has three quarters of the timeout to answer its first ping.
const PINGS_PER_TIMEOUT: u32 = 4;

/// That of `configtxgen`: ten ticks of 500 ms.
const ELECTION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

const ELECTION_TIMEOUT_MIN: Duration = TICK.saturating_mul(PINGS_PER_TIMEOUT);
