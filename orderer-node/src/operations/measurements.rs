//! The figures that appear in the metrics but not in the status report.

use fabric_channel::ConsensusType;
use frontend_shim::channels::Channel;
use frontend_shim::channels::traffic::{CallSnapshot, PoolSnapshot, ProductionSnapshot};
use replica_host::histogram::Distribution;
use replica_host::replica::disk_thread::DiskFigures;
use replica_host::replica::observation::ProtocolFigures;

use crate::groups::hosting::HostedGroup;
use crate::status::NodeStatus;

/// The figures that only the metrics show, at one moment.
#[derive(Clone, Debug, Default)]
pub struct Measurements {
    /// The gRPC calls of clients, by method.
    pub calls: Vec<CallSnapshot>,
    /// The counts of clients' streams, for each limit of `General.Limits.Concurrency`.
    pub pools: Vec<PoolSnapshot>,
    /// The figures of each channel that this node serves.
    pub channels: Vec<ChannelMeasurements>,
    /// The figures of each ordering group that runs at this node.
    pub groups: Vec<GroupMeasurements>,
}

/// The figures of one channel.
#[derive(Clone, Debug, Default)]
pub struct ChannelMeasurements {
    /// The channel's name.
    pub channel: String,
    /// Whether its consensus type is `etcdraft`, and not `BFT`.
    pub is_etcdraft: bool,
    /// The number of blocks in the channel's ledger.
    pub height: u64,
    /// Counts and times of the blocks that this node has cut.
    pub production: ProductionSnapshot,
    /// How long the ledger took to store each block.
    pub store_time: Distribution,
}

/// The figures of one ordering group.
#[derive(Clone, Debug, Default)]
pub struct GroupMeasurements {
    /// The group's id, hexadecimal.
    pub group: String,
    /// The last regency (a leader's period, PBFT's view) whose leader change has completed at this node.
    pub regency_begun: u64,
    /// Latencies and counts of this node's replica in the group.
    pub protocol: ProtocolFigures,
    /// The figures of the group's journal.
    pub journal: DiskFigures,
}

impl Measurements {
    pub(super) fn of(status: &NodeStatus) -> Self {
        Self {
            calls: status.counters.calls(),
            pools: status.counters.pools(),
            channels: status.channels.list().iter().map(|channel| ChannelMeasurements::of(channel)).collect(),
            groups: status.health.hosting.list().iter().map(|group| GroupMeasurements::of(group)).collect(),
        }
    }
}

impl ChannelMeasurements {
    fn of(channel: &Channel) -> Self {
        Self {
            channel: channel.id().to_string(),
            is_etcdraft: matches!(channel.config().consensus(), ConsensusType::EtcdRaft { .. }),
            height: channel.ledger().height(),
            production: channel.traffic().production().snapshot(),
            store_time: channel.ledger().store_time(),
        }
    }
}

impl GroupMeasurements {
    fn of(hosted: &HostedGroup) -> Self {
        let replica = &hosted.group.replica;
        Self {
            group: hex::encode(hosted.id().0),
            regency_begun: replica.status.borrow().regency_begun.0,
            protocol: replica.protocol.read(),
            journal: replica.disk.read(),
        }
    }
}
