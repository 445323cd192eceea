//! Metrics of this node's channels.

use std::collections::{BTreeMap, BTreeSet};

use super::families::{DEFAULT_BUCKETS, Families, STORE_BUCKETS, Sample};
use crate::channel_table::info::{ChannelStatus, ConsensusRelation};
use crate::operations::measurements::ChannelMeasurements;
use crate::operations::snapshot::Snapshot;
use crate::status::OrderingReport;

pub(super) fn render(families: &mut Families, snapshot: &Snapshot) {
    let joined = || snapshot.channels.iter();
    families.gauge(
        "participation_consensus_relation",
        "What this node is in the channel: 0 other, 1 consenter, 2 follower, 3 config-tracker.",
        joined().map(|channel| Sample::new(channel.relation.metric()).label("channel", &channel.id)),
    );
    families.gauge(
        "participation_status",
        "How far this node is in the channel: 0 inactive, 1 active, 2 onboarding, 3 failed.",
        joined().map(|channel| Sample::new(channel.status.metric()).label("channel", &channel.id)),
    );
    let served = || snapshot.node.client_side.channels.iter();
    // For a channel that is served, prefer the height in its report. Only such a channel has blocks that still wait for
    // enough signatures, and only that report counts them.
    let mut heights: BTreeMap<&str, u64> = joined().map(|channel| (channel.id.as_str(), channel.height)).collect();
    heights.extend(served().map(|channel| (channel.id.as_str(), channel.height)));
    families.gauge(
        "ledger_blockchain_height",
        "Blocks stored.",
        heights.iter().map(|(name, height)| Sample::new(*height).label("channel", name)),
    );
    families.gauge(
        "ordering_certified_height",
        "Blocks with enough signatures. Peers get only these.",
        served().map(|channel| Sample::new(channel.certified_height).label("channel", &channel.id)),
    );
    families.gauge(
        "ordering_config_sequence",
        "Sequence of the configuration in force.",
        served().map(|channel| Sample::new(channel.config_sequence).label("channel", &channel.id)),
    );
    let services = &snapshot.node.services;
    families.gauge(
        "ordering_channel_serving",
        "1 if this node serves the channel. The reason is none if it serves or follows the channel.",
        services.iter().map(|service| {
            let sample = Sample::holds(service.is_serving()).label("channel", &service.channel);
            sample.label("state", service.state.label()).label("reason", service.reason.as_deref().unwrap_or("none"))
        }),
    );
    families.gauge(
        "ordering_channel_degraded",
        "1 if the channel may stop without this node, only because other consenters do no work for it.",
        services.iter().map(|service| Sample::holds(service.lacks_others).label("channel", &service.channel)),
    );
    families.gauge(
        "ordering_channel_peer_ahead",
        "1 while the node warns of a peer that claims blocks which the consenters lack. The chain may have forked.",
        services.iter().map(|service| Sample::holds(service.peer_ahead.is_some()).label("channel", &service.channel)),
    );
    let refusing: BTreeSet<_> = services.iter().filter(|it| !it.takes_envelopes()).map(|it| &it.channel).collect();
    let open = served().filter(|channel| channel.state == "open" && !refusing.contains(&channel.id));
    let open: BTreeSet<&str> = open.map(|channel| channel.id.as_str()).collect();
    // Operators alert when `ordering_channel_open` is 0, so a follower that is not meant to take envelopes has no
    // series.
    let meant = joined().filter(|it| it.relation != ConsensusRelation::Follower || it.status == ChannelStatus::Failed);
    let meant: BTreeSet<&str> = meant.map(|it| it.id.as_str()).chain(served().map(|it| it.id.as_str())).collect();
    families.gauge(
        "ordering_channel_open",
        "1 if the channel takes envelopes. A follower that serves no clients has no series, unless it has failed.",
        meant.iter().map(|name| Sample::holds(open.contains(name)).label("channel", name)),
    );
    consensus(families, snapshot);
    blocks(families, &snapshot.measurements.channels);
    let fetching = snapshot.node.groups.iter().flat_map(|group| &group.catch_up.channels);
    families.gauge(
        "ordering_blocks_missing",
        "Blocks of the channel that this node lacks and fetches.",
        fetching.map(|it| Sample::new((it.to + 1).saturating_sub(it.from)).label("channel", &it.channel)),
    );
}

fn blocks(families: &mut Families, channels: &[ChannelMeasurements]) {
    let labelled = || channels.iter().map(|it| (Sample::default().label("channel", &it.channel), it));
    families.distribution(
        "blockcutter_block_fill_duration",
        "Seconds from the ordering of the first envelope of a block to its cut.",
        DEFAULT_BUCKETS,
        labelled().map(|(sample, it)| (sample, it.production.fill_time)),
    );
    families.distribution(
        "ledger_blockstorage_commit_time",
        "Seconds to write a block. Unlike Fabric's, without a sync: see ordering_journal_sync_seconds for the disk.",
        STORE_BUCKETS,
        labelled().map(|(sample, it)| (sample, it.store_time)),
    );
}

/// Adds Fabric's `consensus_BFT_*` metrics. They are labelled by channel, although a group orders several. Fabric has
/// them only on channels of type BFT. Release 0.1.0 had them on all channels, so they stay on all.
fn consensus(families: &mut Families, snapshot: &Snapshot) {
    let by_channel = |sample: &dyn Fn(&OrderingReport) -> Option<Sample>| -> Vec<Sample> {
        let groups = snapshot.node.groups.iter().map(|group| &group.ordering);
        let channels = groups.flat_map(|group| group.channels.iter().map(move |channel| (group, channel)));
        channels.filter_map(|(group, channel)| Some(sample(group)?.label("channel", channel))).collect()
    };
    families.gauge(
        "consensus_BFT_cluster_size",
        "Nodes that order the channel.",
        by_channel(&|group| Some(Sample::new(group.replicas))),
    );
    families.gauge(
        "consensus_BFT_is_leader",
        "1 if this node leads.",
        by_channel(&|group| Some(Sample::holds(group.leader == group.replica))),
    );
    families.gauge(
        "consensus_BFT_leader_id",
        "Consenter id of the leader.",
        by_channel(&|group| group.leader_id().map(Sample::new)),
    );
    let served = snapshot.node.client_side.channels.iter().filter(|channel| channel.height > 0);
    families.gauge(
        "consensus_BFT_committed_block_number",
        "Number of the newest block.",
        served.map(|channel| Sample::new(channel.height - 1).label("channel", &channel.id)),
    );
}
