//! Metrics of the gRPC calls of clients, under Fabric's names.

use frontend_shim::channels::traffic::{CallSnapshot, PoolSnapshot};

use super::families::{DEFAULT_BUCKETS, Families, Sample};

pub(super) fn render(families: &mut Families, calls: &[CallSnapshot]) {
    let (unary, streams): (Vec<_>, Vec<_>) = calls.iter().partition(|calls| calls.method.is_unary());
    requests(families, "unary", &unary);
    requests(families, "stream", &streams);
    families.counter(
        "grpc_server_stream_messages_received",
        "Messages read from streams.",
        streams.iter().map(|it| labelled(it.messages_received, it)),
    );
    families.counter(
        "grpc_server_stream_messages_sent",
        "Messages sent on streams.",
        streams.iter().map(|it| labelled(it.messages_sent, it)),
    );
}

pub(super) fn render_pools(families: &mut Families, pools: &[PoolSnapshot]) {
    for service in ["broadcast", "deliver"] {
        let samples = |value: fn(&PoolSnapshot) -> u64| {
            let pools = pools.iter().filter(move |it| it.pool.service() == service);
            pools.map(move |it| Sample::new(value(it)).label("pool", it.pool.label()))
        };
        families.gauge(
            &format!("{service}_sessions_held"),
            "Streams that count towards a limit of General.Limits.Concurrency. 0 for a pool without a limit.",
            samples(|it| it.held),
        );
        families.counter(
            &format!("{service}_sessions_rejected"),
            "Streams refused at a limit of General.Limits.Concurrency. Those at the bound on all streams count as preauth.",
            samples(|it| it.rejected),
        );
    }
}

fn requests(families: &mut Families, kind: &str, methods: &[&CallSnapshot]) {
    let ended = || {
        let by_code = methods.iter().flat_map(|it| it.ended.iter().map(move |(code, seen)| (it, code, *seen)));
        by_code.map(|(it, code, seen)| (labelled(seen.count(), it).label("code", code), seen))
    };
    families.counter(
        &format!("grpc_server_{kind}_requests_received"),
        "Calls that began.",
        methods.iter().map(|it| labelled(it.begun, it)),
    );
    families.counter(
        &format!("grpc_server_{kind}_requests_completed"),
        "Calls that ended.",
        ended().map(|(sample, _)| sample),
    );
    families.distribution(
        &format!("grpc_server_{kind}_request_duration"),
        "Seconds that a call took.",
        DEFAULT_BUCKETS,
        ended(),
    );
}

/// A sample with the labels `service` and `method`. As in Fabric, dots in the service's name become underscores.
fn labelled(value: u64, calls: &CallSnapshot) -> Sample {
    let (service, method) = calls.method.path().trim_start_matches('/').split_once('/').unwrap_or_default();
    Sample::new(value).label("service", service.replace('.', "_")).label("method", method)
}
