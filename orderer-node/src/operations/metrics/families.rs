//! Collects the figures of a snapshot as metric families of the crate `prometheus`.

use std::fmt::{Display, Write as _};

use frontend_shim::channels::traffic::{BOUNDS_MICROS, HistogramSnapshot};
use num_traits::AsPrimitive;
use prometheus::TextEncoder;
use prometheus::proto::{Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType, Summary};
use replica_host::histogram::Distribution;

/// Metric families, in the order in which they were added. Each occurs once, with all its samples.
#[derive(Default)]
pub(in crate::operations) struct Families(Vec<MetricFamily>);

/// The labels and the value of one series. For a histogram, only the labels are used.
#[derive(Default)]
pub(in crate::operations) struct Sample {
    labels: Vec<LabelPair>,
    value: f64,
}

/// The buckets of most of Fabric's histograms, in microseconds.
pub(super) const DEFAULT_BUCKETS: &[u64] = &BOUNDS_MICROS;
/// The histogram buckets of Fabric's block store and of SmartBFT, in microseconds.
pub(super) const STORE_BUCKETS: &[u64] = &[5_000, 10_000, 15_000, 50_000, 100_000, 1_000_000, 10_000_000];

impl Sample {
    /// A sample without labels yet.
    pub(in crate::operations) fn new(value: impl AsPrimitive<f64>) -> Self {
        Self { labels: Vec::new(), value: value.as_() }
    }

    /// A sample that is 1 for true and 0 for false.
    pub(super) fn holds(value: bool) -> Self {
        Self::new(u8::from(value))
    }

    /// Adds a label. The value may hold any character.
    pub(in crate::operations) fn label(mut self, name: &str, value: impl Display) -> Self {
        let mut label = LabelPair::default();
        label.set_name(name.to_owned());
        label.set_value(value.to_string());
        self.labels.push(label);
        self
    }

    fn into_gauge(self) -> Metric {
        let (mut metric, mut gauge) = (Metric::from_label(self.labels), Gauge::default());
        gauge.set_value(self.value);
        metric.set_gauge(gauge);
        metric
    }

    fn into_counter(self) -> Metric {
        let (mut metric, mut counter) = (Metric::from_label(self.labels), Counter::default());
        counter.set_value(self.value);
        metric.set_counter(counter);
        metric
    }

    fn into_summary(self, count: u64) -> Metric {
        let (mut metric, mut summary) = (Metric::from_label(self.labels), Summary::default());
        summary.set_sample_sum(self.value);
        summary.set_sample_count(count);
        metric.set_summary(summary);
        metric
    }

    fn into_histogram(self, buckets: Vec<Bucket>, count: u64, sum_s: f64) -> Metric {
        let (mut metric, mut histogram) = (Metric::from_label(self.labels), Histogram::default());
        histogram.set_bucket(buckets);
        histogram.set_sample_sum(sum_s);
        histogram.set_sample_count(count);
        metric.set_histogram(histogram);
        metric
    }
}

impl Families {
    /// Adds a gauge, a value that goes up and down.
    pub(in crate::operations) fn gauge(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = Sample>) {
        self.add(MetricType::GAUGE, name, help, samples.into_iter().map(Sample::into_gauge).collect());
    }

    /// Adds a counter, a value that only grows while the node runs.
    pub(super) fn counter(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = Sample>) {
        self.add(MetricType::COUNTER, name, help, samples.into_iter().map(Sample::into_counter).collect());
    }

    /// Adds a summary without quantiles. Each sample has the total seconds, and is paired with the number of events.
    pub(super) fn summary(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = (Sample, u64)>) {
        let metrics = samples.into_iter().map(|(seconds, count)| seconds.into_summary(count));
        self.add(MetricType::SUMMARY, name, help, metrics.collect());
    }

    /// Adds a histogram of durations in seconds, with the default buckets.
    pub(super) fn histogram<'a>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (Sample, &'a HistogramSnapshot)>,
    ) {
        let metrics = samples.into_iter().map(|(labelled, seen)| {
            let buckets = BOUNDS_MICROS.into_iter().zip(seen.cumulative).map(|(bound, count)| bucket(bound, count));
            labelled.into_histogram(buckets.collect(), seen.count, seen.sum_s)
        });
        self.add(MetricType::HISTOGRAM, name, help, metrics.collect());
    }

    /// Adds a histogram of durations in seconds, with buckets whose upper `bounds` are given in microseconds.
    pub(super) fn distribution(
        &mut self,
        name: &str,
        help: &str,
        bounds: &[u64],
        samples: impl IntoIterator<Item = (Sample, Distribution)>,
    ) {
        let metrics = samples.into_iter().map(|(labelled, seen)| {
            let buckets = bounds.iter().map(|bound| bucket(*bound, seen.count_up_to(*bound)));
            labelled.into_histogram(buckets.collect(), seen.count(), seen.sum_s())
        });
        self.add(MetricType::HISTOGRAM, name, help, metrics.collect());
    }

    pub(in crate::operations) fn list(&self) -> &[MetricFamily] {
        &self.0
    }

    /// Encodes all families in the text format of Prometheus.
    pub(super) fn into_text(self) -> String {
        let mut text = String::new();
        for family in self.0 {
            if family.get_metric().is_empty() {
                // Write the header of an empty family by hand. The encoder refuses it, but every node must list all
                // families.
                let (name, kind) = (family.name(), format!("{:?}", family.get_field_type()).to_lowercase());
                _ = writeln!(text, "# HELP {name} {}\n# TYPE {name} {kind}", family.help());
            } else {
                TextEncoder.encode_utf8(&[family], &mut text).expect("the family has a name and samples");
            }
        }
        text
    }

    fn add(&mut self, kind: MetricType, name: &str, help: &str, metrics: Vec<Metric>) {
        let mut family = MetricFamily::default();
        family.set_name(name.to_owned());
        family.set_help(help.to_owned());
        family.set_field_type(kind);
        family.set_metric(metrics);
        self.0.push(family);
    }
}

fn bucket(bound_micros: u64, cumulative_count: u64) -> Bucket {
    let mut bucket = Bucket::default();
    bucket.set_upper_bound(bound_micros as f64 / 1e6);
    bucket.set_cumulative_count(cumulative_count);
    bucket
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_are_written_as_prometheus_reads_them() {
        let mut families = Families::default();
        families.gauge("height", "Blocks.", [Sample::new(7).label("channel", "a").label("b", "x\"y\\z\n")]);
        families.counter("seen", "Seen.", [Sample::holds(true)]);
        families.counter("unseen", "None.", []);
        families.summary("took_seconds", "Time.", [(Sample::new(1.5), 3)]);
        let expected = "# HELP height Blocks.\n# TYPE height gauge\nheight{channel=\"a\",b=\"x\\\"y\\\\z\\n\"} 7\n\
                        # HELP seen Seen.\n# TYPE seen counter\nseen 1\n\
                        # HELP unseen None.\n# TYPE unseen counter\n\
                        # HELP took_seconds Time.\n# TYPE took_seconds summary\ntook_seconds_sum 1.5\ntook_seconds_count 3\n";
        assert_eq!(families.into_text(), expected);
    }

    #[test]
    fn every_exported_bound_is_one_that_is_measured() {
        let measured = replica_host::histogram::BOUNDS_MICROS;
        assert!(DEFAULT_BUCKETS.iter().chain(STORE_BUCKETS).all(|bound| measured.contains(bound)));
    }

    #[test]
    fn buckets_of_a_histogram_count_what_is_not_longer_and_the_last_one_everything() {
        let mut cumulative = [2; BOUNDS_MICROS.len()];
        cumulative[0] = 1;
        let seen = HistogramSnapshot { cumulative, count: 3, sum_s: 30.5 };
        let mut families = Families::default();
        families.histogram("took", "Time.", [(Sample::default().label("channel", "a"), &seen)]);
        let text = families.into_text();
        assert!(
            text.contains("took_bucket{channel=\"a\",le=\"0.005\"} 1\ntook_bucket{channel=\"a\",le=\"0.01\"} 2\n"),
            "{text}"
        );
        let end =
            "took_bucket{channel=\"a\",le=\"+Inf\"} 3\ntook_sum{channel=\"a\"} 30.5\ntook_count{channel=\"a\"} 3\n";
        assert!(text.ends_with(end), "{text}");
    }
}
