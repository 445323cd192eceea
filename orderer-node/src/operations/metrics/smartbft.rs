//! The metrics of Fabric's SmartBFT, for channels of type `BFT`.
//!
//! SmartBFT's view is our regency, its batch is a block, and its request pool holds the requests of frontends.

use fabric_proto::common::Status;

use super::families::{Families, STORE_BUCKETS, Sample};
use super::ordered::{OrderedChannel, distributions, samples};

pub(super) fn render(families: &mut Families, ordered: &[OrderedChannel<'_>]) {
    let channels: Vec<_> = ordered.iter().copied().filter(|it| !it.channel.is_etcdraft).collect();
    views(families, &channels);
    batches(families, &channels);
    pool(families, &channels);
    families.counter(
        "consensus_smartbft_consensus_reconfig",
        "Config blocks cut.",
        samples(&channels, |it| it.channel.production.config_blocks),
    );
    families.gauge(
        "consensus_smartbft_wal_count_of_files",
        "Files of the journal. Per group.",
        samples(&channels, |it| it.group.journal.segments),
    );
}

fn views(families: &mut Families, channels: &[OrderedChannel<'_>]) {
    let begun = || samples(channels, |it| it.group.regency_begun);
    families.gauge("consensus_smartbft_view_number", "The last regency that has begun. Per group.", begun());
    families.gauge("consensus_smartbft_viewchange_real_view", "The last regency that has begun. Per group.", begun());
    families.gauge(
        "consensus_smartbft_viewchange_current_view",
        "The regency this node is in, whether it has begun or not. Per group.",
        samples(channels, |it| it.report.ordering.regency),
    );
    families.gauge(
        "consensus_smartbft_viewchange_next_view",
        "The regency this node asks for, or else the one it is in. Per group.",
        samples(channels, |it| it.group.protocol.regency_asked.0.max(it.report.ordering.regency)),
    );
    families.gauge(
        "consensus_smartbft_view_leader_id",
        "Consenter id of the leader. Per group.",
        channels.iter().filter_map(|it| Some(it.label(Sample::new(it.report.ordering.leader_id()?)))),
    );
    families.gauge(
        "consensus_smartbft_view_proposal_sequence",
        "Number of the next block.",
        samples(channels, |it| it.channel.height),
    );
    families.gauge(
        "consensus_smartbft_view_decisions",
        "Blocks cut in the last regency that has begun.",
        samples(channels, |it| {
            let production = &it.channel.production;
            if production.epoch.0 == it.group.regency_begun { production.blocks_in_epoch } else { 0 }
        }),
    );
}

fn batches(families: &mut Families, channels: &[OrderedChannel<'_>]) {
    families.counter(
        "consensus_smartbft_view_count_batch_all",
        "Blocks cut.",
        samples(channels, |it| it.channel.production.blocks),
    );
    families.counter(
        "consensus_smartbft_view_count_txs_all",
        "Envelopes in the blocks cut.",
        samples(channels, |it| it.channel.production.envelopes),
    );
    families.counter(
        "consensus_smartbft_view_size_batch",
        "Bytes of the envelopes in the blocks cut.",
        samples(channels, |it| it.channel.production.bytes),
    );
    families.gauge(
        "consensus_smartbft_view_count_txs_in_batch",
        "Envelopes in the last block cut.",
        samples(channels, |it| it.channel.production.envelopes_last),
    );
    families.distribution(
        "consensus_smartbft_view_latency_batch_processing",
        "Seconds from this node's first vote on a proposal to its delivery. Per group.",
        STORE_BUCKETS,
        distributions(channels, |it| it.group.protocol.decision_latency),
    );
    families.distribution(
        "consensus_smartbft_view_latency_batch_save",
        "Seconds to write a block to the ledger.",
        STORE_BUCKETS,
        distributions(channels, |it| it.channel.store_time),
    );
}

fn pool(families: &mut Families, channels: &[OrderedChannel<'_>]) {
    families.gauge(
        "consensus_smartbft_pool_count_of_elements",
        "Requests that wait to be ordered; each holds one or more envelopes. Per group.",
        samples(channels, |it| it.report.ordering.pending_requests as u64),
    );
    families.counter(
        "consensus_smartbft_pool_count_of_elements_all",
        "Requests that this node has acknowledged. Per group.",
        samples(channels, |it| it.group.protocol.requests_held),
    );
    families.distribution(
        "consensus_smartbft_pool_latency_of_elements",
        "Seconds from the acknowledgement of a request to its delivery. Per group.",
        STORE_BUCKETS,
        distributions(channels, |it| it.group.protocol.request_latency),
    );
    // Fabric's other value of the label `reason`, MAX_BYTES, does not occur here: every envelope that passes the size
    // filter fits into a request.
    let failed = channels.iter().map(|it| {
        let unavailable = it.broadcast.iter().filter(|it| it.status == Status::ServiceUnavailable.as_str_name());
        let offered: u64 = unavailable.map(|answers| answers.enqueue_duration.count).sum();
        it.label(Sample::new(offered).label("reason", "SEMAPHORE_ACQUIRE_FAIL"))
    });
    families.counter(
        "consensus_smartbft_pool_count_of_fail_add_request",
        "Valid envelopes that the pools of the nodes did not take in time.",
        failed,
    );
}
