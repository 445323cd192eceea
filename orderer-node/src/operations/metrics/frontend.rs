//! The metrics of this node's frontends.
//! They cover Broadcast, Deliver, connections, and what the frontends have seen of each node.

use frontend_shim::channels::traffic::{BroadcastSnapshot, TrafficSnapshot};
use frontend_shim::links::counters::{FrontendCounters, NodeCounters};

use super::families::{Families, Sample};
use crate::status::{FrontendHistory, GroupReport, NodeReport, short};

pub(super) fn render(families: &mut Families, report: &NodeReport) {
    clients(families, report);
    broadcast(families, &report.traffic);
    deliver(families, &report.traffic);
    envelopes(families, &report.frontend_history);
    nodes(families, &report.frontend_history, &report.groups);
}

fn clients(families: &mut Families, report: &NodeReport) {
    let counters = &report.client_side.counters;
    let one = |value: u64| [Sample::new(value)];
    families.counter("deliver_streams_opened", "Deliver streams that began.", one(counters.deliver_streams_opened));
    families.counter("deliver_streams_closed", "Deliver streams that ended.", one(counters.deliver_streams_closed));
    families.counter("grpc_comm_conn_opened", "Connections of clients that began.", one(counters.connections_opened));
    families.counter("grpc_comm_conn_closed", "Connections of clients that ended.", one(counters.connections_closed));
    let refused = |limit: &str| report.refused_connections.get(limit).copied();
    families.counter(
        "ordering_client_connections_refused",
        "Connections of clients that were refused, because too many were open in all or from one IP address.",
        ["all", "address"].map(|limit| Sample::new(refused(limit).unwrap_or(0)).label("limit", limit)),
    );
}

/// Adds Fabric's `broadcast_*` metrics. An envelope that names no channel of this node counts under the channel
/// `unknown`.
fn broadcast(families: &mut Families, traffic: &[TrafficSnapshot]) {
    let each = || traffic.iter().flat_map(|it| it.broadcast.iter().map(move |of_kind| (it, of_kind)));
    let labelled = |value: u64, (it, of_kind): (&TrafficSnapshot, &BroadcastSnapshot)| {
        let sample = Sample::new(value).label("channel", &it.channel);
        sample.label("type", of_kind.message_type).label("status", of_kind.status)
    };
    families.counter(
        "broadcast_processed_count",
        "Envelopes answered.",
        each().map(|(it, of_kind)| labelled(of_kind.processed, (it, of_kind))),
    );
    families.histogram(
        "broadcast_validate_duration",
        "Seconds to validate an envelope.",
        each().map(|(it, of_kind)| (labelled(0, (it, of_kind)), &of_kind.validate_duration)),
    );
    families.histogram(
        "broadcast_enqueue_duration",
        "Seconds until enough nodes held an envelope.",
        each().map(|(it, of_kind)| (labelled(0, (it, of_kind)), &of_kind.enqueue_duration)),
    );
}

/// Adds Fabric's `deliver_*` metrics. The label `filtered` is always false, because only peers deliver filtered blocks.
fn deliver(families: &mut Families, traffic: &[TrafficSnapshot]) {
    let labelled = |value: u64, it: &TrafficSnapshot| {
        Sample::new(value).label("channel", &it.channel).label("filtered", false).label("data_type", "block")
    };
    let requests = traffic.iter().map(|it| labelled(it.deliver_requests_received, it));
    families.counter("deliver_requests_received", "Deliver requests.", requests);
    let completed = traffic.iter().flat_map(|it| {
        [(true, it.deliver_requests_succeeded), (false, it.deliver_requests_failed)]
            .map(|(success, count)| labelled(count, it).label("success", success))
    });
    families.counter("deliver_requests_completed", "Deliver requests that have ended.", completed);
    let sent = traffic.iter().map(|it| labelled(it.deliver_blocks_sent, it));
    families.counter("deliver_blocks_sent", "Blocks given to Deliver streams.", sent);
}

fn envelopes(families: &mut Families, frontends: &FrontendHistory) {
    let total = |value: fn(&FrontendCounters) -> u64| [Sample::new(frontends.total(value))];
    families.gauge(
        "ordering_frontend_requests_in_flight",
        "Requests without enough acknowledgements yet.",
        total(|it| it.requests_in_flight),
    );
    families.gauge(
        "ordering_frontend_queue_bytes",
        "Bytes of envelopes that were taken and are not acknowledged yet.",
        total(|it| it.submitted_bytes),
    );
    families.counter("ordering_frontend_acknowledged", "Envelopes acknowledged.", total(|it| it.envelopes_held));
    families.counter(
        "ordering_frontend_shared",
        "Acknowledged envelopes that another frontend's request had ordered.",
        total(|it| it.envelopes_shared),
    );
    families.counter(
        "ordering_frontend_forwarded",
        "Envelopes forwarded to the leader.",
        total(|it| it.envelopes_forwarded),
    );
    families.counter(
        "ordering_frontend_overdue",
        "Times that an envelope waited for another frontend's request in vain. It rises if the leader is slow or \
         clients cannot reach it.",
        total(|it| it.envelopes_overdue),
    );
    families.counter(
        "ordering_frontend_overloaded",
        "Envelopes refused because too much was waiting.",
        total(|it| it.envelopes_overloaded),
    );
    families.counter(
        "ordering_frontend_timed_out",
        "Envelopes whose clients were told that no acknowledgement came.",
        total(|it| it.envelopes_timed_out),
    );
    families.counter("ordering_frontend_resent", "Requests sent again to a node.", total(|it| it.requests_resent));
}

/// Adds the metrics of what this process's frontends have seen of each node. They need the label `frontend`, because
/// each group has its own frontend and node names are unique only within a group.
fn nodes(families: &mut Families, frontends: &FrontendHistory, groups: &[GroupReport]) {
    let numbered = || frontends.running().flat_map(|(at, it)| it.nodes.iter().map(move |node| (at, node)));
    let each = |sample: &dyn Fn(&NodeCounters) -> Sample| -> Vec<Sample> {
        numbered().map(|(at, node)| sample(node).label("frontend", at).label("node", &node.name)).collect()
    };
    families.gauge(
        "ordering_frontend_session",
        "1 if this node's frontend has a session with the node.",
        each(&|node| Sample::holds(node.connected)),
    );
    families.gauge(
        "ordering_frontend_late",
        "1 if the node reads more slowly than the frontend sends.",
        each(&|node| Sample::holds(node.lagging)),
    );
    families.counter(
        "ordering_frontend_pushes",
        "Blocks that the node pushed.",
        each(&|node| Sample::new(node.pushes)),
    );
    // Also count the misbehaviour that was seen while fetching missing blocks. That reads from the other nodes as a
    // frontend does, and finds the same kinds of fault.
    let sources = groups.iter().flat_map(|group| {
        let reader = format!("catch-up-{}", short(&group.ordering.group));
        group.catch_up.sources.iter().map(move |node| (reader.clone(), node))
    });
    let faults = numbered().map(|(at, node)| (at.to_string(), node)).chain(sources).flat_map(|(reader, node)| {
        misbehaviour_counts(node).map(|(kind, count)| {
            Sample::new(count).label("frontend", &reader).label("node", &node.name).label("kind", kind)
        })
    });
    families.counter(
        "ordering_frontend_faults",
        "Faults that the frontend, or a group's catch-up, has seen of the node.",
        faults,
    );
}

/// A node's misbehaviour counts, each with its label.
fn misbehaviour_counts(node: &NodeCounters) -> [(&'static str, u64); 7] {
    [
        ("bad_signature", node.wrong_signatures),
        ("mismatching_block", node.wrong_headers),
        ("wrong_body", node.wrong_bodies),
        ("missing_body", node.silent_bodies),
        ("beyond_credit", node.beyond_credit),
        ("garbage", node.garbage),
        ("refused", node.refused),
    ]
}
