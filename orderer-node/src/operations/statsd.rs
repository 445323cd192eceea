//! Metrics sent to a StatsD server, under Fabric's names: `ledger.blockchain_height.mychannel`.
//!
//! A name is the prefix, the family's name with dots between its parts, and the label values. Counters are sent as
//! increments. Durations are sent as the mean of the interval, with a sample rate that gives the server the right
//! count. As in Fabric, times are in seconds, whatever the suffix says. Nothing waits for the server: what it does not
//! take within an interval is lost.

use std::collections::BTreeMap;

use prometheus::proto::{Metric, MetricType};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{MissedTickBehavior, timeout};
use tokio_util::sync::CancellationToken;

use super::endpoint::Operations;
use super::metrics;
use super::metrics::families::Families;
use crate::config::{Statsd, StatsdNetwork};

/// Sends all metrics to the StatsD server at each interval, until `stop` is cancelled. A server that cannot be reached
/// is tried again at the next interval, and the outage is logged once.
pub async fn push(settings: Statsd, operations: Operations, stop: CancellationToken) {
    let (snapshots, mut ticks) = (operations.reporter(), tokio::time::interval(settings.write_interval));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut last_report, mut connection, mut is_failing) = (LastReport::default(), None, false);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let lines = match snapshots.report().await {
            Ok(snapshot) => last_report.lines(&metrics::families(&snapshot), &settings.prefix),
            Err(_) => last_report.lines_without_report(&settings.prefix),
        };
        let sent = timeout(settings.write_interval, send(&settings, &mut connection, &lines)).await;
        let sent = sent.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into()));
        match &sent {
            Err(error) if !is_failing => {
                tracing::warn!(address = %settings.address, %error, "metrics cannot be sent to StatsD; trying again");
            }
            Ok(()) if is_failing => tracing::info!(address = %settings.address, "metrics are sent to StatsD again"),
            _ => {}
        }
        is_failing = sent.is_err();
        if is_failing {
            connection = None;
        }
    }
}

async fn send(settings: &Statsd, connection: &mut Option<TcpStream>, lines: &[String]) -> std::io::Result<()> {
    let address = settings.address.to_string();
    match settings.network {
        StatsdNetwork::Udp => {
            let mut last = Err(std::io::ErrorKind::NotFound.into());
            for server in tokio::net::lookup_host(address).await? {
                let any = if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
                let socket = UdpSocket::bind(any).await?;
                socket.connect(server).await?;
                last = async {
                    for datagram in datagrams(lines) {
                        socket.send(datagram.as_bytes()).await?;
                    }
                    Ok(())
                }
                .await;
                if last.is_ok() {
                    break;
                }
            }
            last
        }
        StatsdNetwork::Tcp => {
            let stream = match connection {
                Some(stream) => stream,
                None => connection.insert(replica_host::net::tcp::connect(&address).await?),
            };
            stream.write_all(lines.concat().as_bytes()).await
        }
    }
}

/// Packs lines into UDP datagrams of at most [`DATAGRAM_BYTES_MAX`]. A longer line gets a datagram of its own.
fn datagrams(lines: &[String]) -> Vec<String> {
    let mut datagrams: Vec<String> = Vec::new();
    for line in lines {
        match datagrams.last_mut() {
            Some(last) if last.len() + line.len() <= DATAGRAM_BYTES_MAX => last.push_str(line),
            _ => datagrams.push(line.clone()),
        }
    }
    datagrams
}

fn dotted(prefix: &str) -> String {
    if prefix.is_empty() || prefix.ends_with('.') { prefix.to_owned() } else { format!("{prefix}.") }
}

/// What has been sent to the StatsD server, as far as the next report depends on it.
#[derive(Debug, Default)]
struct LastReport {
    /// The last value of each counter, from which the next increment is computed.
    counters: BTreeMap<String, f64>,
    /// The series of the gauges in [`ASSURANCES`] that were last sent, each with the value to send once it disappears.
    assurances: BTreeMap<String, u8>,
}

impl LastReport {
    /// The StatsD lines for the current metrics, each with its newline. Records what they report for the next call.
    fn lines(&mut self, families: &Families, prefix: &str) -> Vec<String> {
        let prefix = dotted(prefix);
        let (mut lines, mut now, mut assurances) = (Vec::new(), BTreeMap::new(), BTreeMap::<String, u8>::new());
        for family in families.list() {
            let metrics = family.get_metric();
            let name = |metric: &Metric| format!("{prefix}{}", name_of(family.name(), metric));
            match family.get_field_type() {
                MetricType::GAUGE | MetricType::UNTYPED => {
                    lines.extend(metrics.iter().map(|it| format!("{}:{}|g\n", name(it), it.get_gauge().get_value())));
                    if let Some((_, last)) = ASSURANCES.iter().find(|(assurance, _)| *assurance == family.name()) {
                        assurances.extend(metrics.iter().map(|metric| (name(metric), *last)));
                    }
                    if family.name() == VERSION {
                        // Fabric sends `fabric_version` without a dot. Release 0.1.0 sent it as `fabric.version`, so
                        // both names are sent.
                        let each = metrics.iter().map(|metric| with_labels(VERSION.to_owned(), metric));
                        lines.extend(each.map(|name| format!("{prefix}{name}:1|g\n")));
                    }
                }
                MetricType::COUNTER => {
                    for metric in metrics {
                        let grown = self.grown(&mut now, name(metric), metric.get_counter().get_value());
                        lines.extend((grown > 0.0).then(|| format!("{}:{grown}|c\n", name(metric))));
                    }
                }
                kind @ (MetricType::SUMMARY | MetricType::HISTOGRAM) => {
                    for metric in metrics {
                        let (sum, count) = sum_and_count(kind, metric);
                        let seconds = self.grown(&mut now, format!("{}_sum", name(metric)), sum);
                        let times = self.grown(&mut now, format!("{}_count", name(metric)), count as f64);
                        if times > 0.0 {
                            let rate = if times > 1.0 { format!("|@{:.9}", 1.0 / times) } else { String::new() };
                            lines.push(format!("{}:{:.9}|ms{rate}\n", name(metric), seconds / times));
                        }
                    }
                }
            }
        }
        let ended = self.assurances.iter().filter(|(name, _)| !assurances.contains_key(name.as_str()));
        lines.extend(ended.map(|(name, last)| format!("{name}:{last}|g\n")));
        // Remember only the series that still exist, so that the maps do not grow.
        *self = Self { counters: now, assurances };
        lines
    }

    /// The lines to send if no snapshot of the node can be taken. They set the gauges for health, readiness and open
    /// channels to 0, since `/healthz` and `/readyz` fail then too.
    fn lines_without_report(&self, prefix: &str) -> Vec<String> {
        let healthy = format!("{}ordering.healthy", dotted(prefix));
        self.assurances.keys().chain([&healthy]).map(|name| format!("{name}:0|g\n")).collect()
    }

    /// How much a counter has grown since the last report. Also stores its `value` in `now`. A counter that has fallen
    /// has restarted from zero.
    fn grown(&self, now: &mut BTreeMap<String, f64>, series: String, value: f64) -> f64 {
        let before = self.counters.get(&series).copied().filter(|before| *before <= value).unwrap_or(0.0);
        now.insert(series, value);
        value - before
    }
}

/// The sum and the number of the observations of a summary or a histogram.
fn sum_and_count(kind: MetricType, metric: &Metric) -> (f64, u64) {
    if kind == MetricType::SUMMARY {
        (metric.get_summary().sample_sum(), metric.get_summary().sample_count())
    } else {
        (metric.get_histogram().get_sample_sum(), metric.get_histogram().get_sample_count())
    }
}

/// The StatsD name of a series. As in Fabric, dots separate the namespace, the name and each label value.
fn name_of(family: &str, metric: &Metric) -> String {
    let found = NAMESPACES.iter().find_map(|namespace| {
        let rest = family.strip_prefix(namespace)?.strip_prefix('_')?;
        Some(format!("{}.{rest}", namespace.replace('_', ".")))
    });
    with_labels(found.unwrap_or_else(|| family.replacen('_', ".", 1)), metric)
}

fn with_labels(mut name: String, metric: &Metric) -> String {
    for label in metric.get_label() {
        name.push('.');
        name.push_str(&label.value().replace(|c: char| matches!(c, '.' | '|' | ':') || c.is_whitespace(), "_"));
    }
    name
}

/// Fabric's metric namespaces that have two parts. Any other metric's namespace is what comes before its first
/// underscore.
const NAMESPACES: [&str; 7] =
    ["cluster_comm", "consensus_BFT", "consensus_etcdraft", "consensus_smartbft", "go_mem", "grpc_comm", "grpc_server"];

/// Gauges that report that all is well, each with the value to send when one of its series disappears. A StatsD server
/// keeps the last value for ever. So a channel that is gone gets 0, as not served, and a readiness component that is
/// gone gets 1, as no obstacle.
const ASSURANCES: [(&str, u8); 3] =
    [("ordering_channel_open", 0), ("ordering_channel_serving", 0), ("ordering_ready", 1)];

const VERSION: &str = "fabric_version";

/// The most payload that fits into one Ethernet packet, after the headers of IPv6 and UDP.
const DATAGRAM_BYTES_MAX: usize = 1432;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::operations::metrics::families::Sample;

    #[test]
    fn names_are_those_of_fabrics_reference() {
        let name = |family, labels: &[(&str, &str)]| {
            let sample = labels.iter().fold(Sample::new(1), |sample, (name, value)| sample.label(name, value));
            let mut families = Families::default();
            families.gauge(family, "", [sample]);
            name_of(family, &families.list()[0].get_metric()[0])
        };
        let channel = ("channel", "my.channel");
        assert_eq!(name("ledger_blockchain_height", &[channel]), "ledger.blockchain_height.my_channel");
        let of_broadcast = [("channel", "ch"), ("type", "ENDORSER_TRANSACTION"), ("status", "SUCCESS")];
        let expected = "broadcast.processed_count.ch.ENDORSER_TRANSACTION.SUCCESS";
        assert_eq!(name("broadcast_processed_count", &of_broadcast), expected);
        assert_eq!(name("grpc_comm_conn_opened", &[]), "grpc.comm.conn_opened");
        assert_eq!(name("cluster_comm_egress_tls_connection_count", &[]), "cluster.comm.egress_tls_connection_count");
        assert_eq!(name("consensus_BFT_is_leader", &[("channel", "ch")]), "consensus.BFT.is_leader.ch");
        assert_eq!(name("logging_entries_written", &[("level", "info")]), "logging.entries_written.info");
        assert_eq!(name("fabric_version", &[("version", "3.1.0 a|b:c")]), "fabric.version.3_1_0_a_b_c");
    }

    #[test]
    fn a_channel_that_is_no_longer_served_does_not_stay_open() {
        let (mut last_report, mut families) = (LastReport::default(), Families::default());
        families.gauge("ordering_channel_open", "", [Sample::new(1).label("channel", "a")]);
        assert_eq!(last_report.lines(&families, "net"), ["net.ordering.channel_open.a:1|g\n"]);
        assert_eq!(last_report.lines(&Families::default(), "net"), ["net.ordering.channel_open.a:0|g\n"]);
        assert!(last_report.lines(&Families::default(), "net").is_empty());
    }

    #[test]
    fn lines_are_put_together_up_to_the_size_of_a_packet() {
        let lines: Vec<String> = (0..100).map(|number| format!("{number:099}\n")).collect();
        let datagrams = datagrams(&lines);
        assert_eq!(datagrams.concat(), lines.concat());
        assert!(
            datagrams.len() == 8 && datagrams.iter().all(|it| it.len() <= DATAGRAM_BYTES_MAX && it.ends_with('\n'))
        );
    }
}
