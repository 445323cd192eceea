//! Fabric's `cluster_comm_*` metrics, for the connections to the other consenters of each channel.

use std::collections::BTreeMap;

use replica_host::mesh::PeerCounters;

use super::families::{DEFAULT_BUCKETS, Families, Sample};
use super::ordered::{OrderedChannel, samples};

pub(super) fn render(families: &mut Families, channels: &[OrderedChannel<'_>]) {
    let connected = || samples(channels, |it| it.report.mesh.iter().filter(|peer| peer.connected).count() as u64);
    families.gauge(
        "cluster_comm_egress_stream_count",
        "Links to other consenters of the channel. Per group.",
        connected(),
    );
    families.gauge(
        "cluster_comm_egress_queue_workers",
        "Tasks that write to links, one for each. Per group.",
        connected(),
    );

    let links = || channels.iter().flat_map(|it| by_host(it).into_iter().map(move |(host, peer)| (it, host, peer)));
    // Fabric also has queues of type `transaction`, for forwarded envelopes. We have none, because frontends send
    // envelopes to every node themselves.
    let queues = |value: fn(&PeerCounters) -> u64| {
        let queue = move |host, peer| Sample::new(value(peer)).label("host", host).label("msg_type", "consensus");
        links().map(move |(it, host, peer)| it.label(queue(host, peer)))
    };
    families.gauge(
        "cluster_comm_egress_queue_length",
        "Messages that wait to be sent to the node. Per group.",
        queues(|peer| peer.queued_frames),
    );
    families.gauge(
        "cluster_comm_egress_queue_capacity",
        "Messages that may wait for the node. The bound on their bytes may be reached first. Per group.",
        queues(|peer| peer.queued_frames_max),
    );
    families.counter(
        "cluster_comm_msg_dropped_count",
        "Messages for the node that were dropped. Per group.",
        links().map(|(it, host, peer)| it.label(Sample::new(peer.dropped).label("host", host))),
    );
    families.distribution(
        "cluster_comm_msg_send_time",
        "Seconds of each write to the link. One write may carry several messages. Per group.",
        DEFAULT_BUCKETS,
        links().map(|(it, host, peer)| (it.label(Sample::default().label("host", host)), peer.write_time)),
    );
}

/// The counters of the connections to a channel's other consenters, by their addresses in the configuration. A map,
/// because a series must not repeat even if two consenters share an address.
fn by_host<'a>(channel: &OrderedChannel<'a>) -> BTreeMap<&'a str, &'a PeerCounters> {
    let report = channel.report;
    report.mesh.iter().filter_map(|peer| Some((report.ordering.member(peer.replica)?.address.as_str(), peer))).collect()
}
