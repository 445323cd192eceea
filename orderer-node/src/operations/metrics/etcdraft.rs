//! The metrics of Fabric's Raft, for channels of type `etcdraft`.

use fabric_proto::common::{HeaderType, Status};
use frontend_shim::channels::traffic::BroadcastSnapshot;

use super::families::{DEFAULT_BUCKETS, Families};
use super::ordered::{OrderedChannel, distributions, samples};
use crate::status::OrderingReport;

pub(super) fn render(families: &mut Families, ordered: &[OrderedChannel<'_>]) {
    let channels: Vec<_> = ordered.iter().copied().filter(|it| it.channel.is_etcdraft).collect();
    leadership(families, &channels);
    proposals(families, &channels);
    storage(families, &channels);
}

fn leadership(families: &mut Families, channels: &[OrderedChannel<'_>]) {
    let each = |value: fn(&OrderingReport) -> u64| samples(channels, |it| value(&it.report.ordering));
    families.gauge(
        "consensus_etcdraft_is_leader",
        "1 if this node leads. 0 on every node during a leader change or without a quorum. Per group.",
        each(|it| u64::from(has_leader(it) && it.leader == it.replica)),
    );
    families.gauge(
        "consensus_etcdraft_cluster_size",
        "Nodes that order the channel. Per group.",
        each(|it| it.replicas as u64),
    );
    families.gauge(
        "consensus_etcdraft_active_nodes",
        "This node and those linked with it, or 0 without a leader. The quorum is 4 of 5, not Raft's 3. Per group.",
        each(|it| {
            it.members.iter().filter(|member| has_leader(it) && (member.is_us || member.is_linked)).count() as u64
        }),
    );
    families.counter(
        "consensus_etcdraft_leader_changes",
        "Leader changes since the node started. Per group.",
        each(|it| it.regency_changes.values().sum()),
    );
}

/// Whether Raft's metrics should show a leader. A Raft leader steps down when it loses its quorum, and alerts rely on
/// that. Our leader stays in office, so the quorum is checked here.
const fn has_leader(group: &OrderingReport) -> bool {
    group.is_synced && group.has_quorum
}

fn proposals(families: &mut Families, channels: &[OrderedChannel<'_>]) {
    let each = |counts: fn(&BroadcastSnapshot) -> bool| {
        samples(channels, |it| it.broadcast.iter().filter(|answers| counts(answers)).map(proposed).sum())
    };
    families.counter(
        "consensus_etcdraft_normal_proposals_received",
        "Ordinary envelopes that this node offered to the group, or answered with 503.",
        each(|answers| answers.message_type != HeaderType::ConfigUpdate.as_str_name()),
    );
    families.counter(
        "consensus_etcdraft_config_proposals_received",
        "Config updates that this node offered to the group, or answered with 503.",
        each(|answers| answers.message_type == HeaderType::ConfigUpdate.as_str_name()),
    );
    families.counter(
        "consensus_etcdraft_proposal_failures",
        "Proposals of both kinds that did not get SUCCESS.",
        each(|answers| answers.status != Status::Success.as_str_name()),
    );
}

/// How many of these Broadcast envelopes count as Raft proposals: those that were offered to the group, or turned away
/// because it cannot take any. Invalid envelopes do not count, because they never reach Fabric's consensus.
fn proposed(answers: &BroadcastSnapshot) -> u64 {
    let is_unavailable = answers.status == Status::ServiceUnavailable.as_str_name();
    if is_unavailable { answers.processed } else { answers.enqueue_duration.count }
}

fn storage(families: &mut Families, channels: &[OrderedChannel<'_>]) {
    families.gauge(
        "consensus_etcdraft_committed_block_number",
        "Number of the newest block.",
        samples(channels, |it| it.channel.height.saturating_sub(1)),
    );
    families.gauge(
        "consensus_etcdraft_snapshot_block_number",
        "Number of the newest block that a checkpoint covers.",
        samples(channels, |it| it.channel.production.checkpointed),
    );
    families.distribution(
        "consensus_etcdraft_data_persist_duration",
        "Seconds of each sync of the journal. Per group.",
        DEFAULT_BUCKETS,
        distributions(channels, |it| it.group.journal.sync_time),
    );
}
