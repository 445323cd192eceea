//! The data model of metric families, with its Prometheus text format.

use std::fmt::{Display, Write as _};

use frontend_shim::channels::traffic::{BOUNDS_MICROS, HistogramSnapshot};
use replica_host::histogram::Distribution;

/// Families, in the order in which they were added. Each is there once, with all its samples.
#[derive(Default)]
pub(in crate::operations) struct Families(Vec<Family>);

pub(in crate::operations) struct Family {
    /// Its name, in the form of Prometheus.
    pub(in crate::operations) name: String,
    /// What its samples are.
    pub(in crate::operations) kind: Kind,
    help: String,
    /// The samples, each with what its name has behind that of the family.
    pub(in crate::operations) samples: Vec<(&'static str, Sample)>,
}

/// What the samples of a family are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::operations) enum Kind {
    /// It goes up and down.
    Gauge,
    /// It only grows while the node runs.
    Counter,
    /// Samples end in [`SUM`] and [`COUNT`].
    Summary,
    /// There are samples that end in [`BUCKET`] besides.
    Histogram,
}

/// One sample: labels and a value.
pub(in crate::operations) struct Sample {
    /// Names and values, as they are.
    pub(in crate::operations) labels: Vec<(String, String)>,
    /// A number.
    pub(in crate::operations) value: String,
}

/// Behind the name of a family: the sum of everything seen.
pub(in crate::operations) const SUM: &str = "_sum";
/// Behind the name of a family: how often something was seen.
pub(in crate::operations) const COUNT: &str = "_count";
const BUCKET: &str = "_bucket";

/// The buckets of most of Fabric's histograms, in microseconds.
pub(super) const DEFAULT_BUCKETS: &[u64] = &BOUNDS_MICROS;
/// Those of its block store, and of SmartBFT.
pub(super) const STORE_BUCKETS: &[u64] = &[5_000, 10_000, 15_000, 50_000, 100_000, 1_000_000, 10_000_000];

impl Sample {
    /// A sample without labels yet.
    pub(in crate::operations) fn new(value: impl Display) -> Self {
        Self { labels: Vec::new(), value: value.to_string() }
    }

    /// A sample that says yes or no.
    pub(super) fn holds(value: bool) -> Self {
        Self::new(u8::from(value))
    }

    /// Adds a label. The value may hold any character.
    pub(in crate::operations) fn label(mut self, name: &str, value: impl Display) -> Self {
        self.labels.push((name.to_owned(), value.to_string()));
        self
    }

    /// The series of a histogram with these labels. Each bucket is a bound in microseconds with its cumulative count.
    fn into_histogram(
        self,
        buckets: impl Iterator<Item = (u64, u64)>,
        count: u64,
        sum_s: f64,
    ) -> Vec<(&'static str, Self)> {
        let with = |value: String| Self { labels: self.labels.clone(), value };
        let buckets = buckets.map(|(micros, count)| ((micros as f64 / 1e6).to_string(), count));
        let buckets = buckets.chain([("+Inf".to_owned(), count)]);
        let buckets = buckets.map(|(bound, count)| (BUCKET, with(count.to_string()).label("le", bound)));
        buckets.chain([(SUM, with(sum_s.to_string())), (COUNT, with(count.to_string()))]).collect()
    }

    /// The labels as Prometheus reads them.
    fn labels_text(&self) -> String {
        let escaped = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let each = self.labels.iter().map(|(name, value)| format!("{name}=\"{}\"", escaped(value)));
        each.collect::<Vec<_>>().join(",")
    }
}

impl Kind {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Gauge => "gauge",
            Self::Counter => "counter",
            Self::Summary => "summary",
            Self::Histogram => "histogram",
        }
    }
}

impl Families {
    /// A value that goes up and down.
    pub(in crate::operations) fn gauge(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = Sample>) {
        self.add(Kind::Gauge, name, help, samples.into_iter().map(|sample| ("", sample)));
    }

    /// A value that only grows while the node runs.
    pub(super) fn counter(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = Sample>) {
        self.add(Kind::Counter, name, help, samples.into_iter().map(|sample| ("", sample)));
    }

    /// How often something happened, and how many seconds that took in all; without quantiles.
    pub(super) fn summary(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = (Sample, Sample)>) {
        let (sums, counts): (Vec<_>, Vec<_>) = samples.into_iter().unzip();
        let sums = sums.into_iter().map(|sample| (SUM, sample));
        self.add(Kind::Summary, name, help, sums.chain(counts.into_iter().map(|sample| (COUNT, sample))));
    }

    /// How often something took how long, in seconds.
    pub(super) fn histogram<'a>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (Sample, &'a HistogramSnapshot)>,
    ) {
        let samples = samples.into_iter().flat_map(|(labelled, seen)| {
            labelled.into_histogram(BOUNDS_MICROS.into_iter().zip(seen.cumulative), seen.count, seen.sum_s)
        });
        self.add(Kind::Histogram, name, help, samples);
    }

    /// The same in these buckets, whose bounds are in microseconds.
    pub(super) fn distribution(
        &mut self,
        name: &str,
        help: &str,
        bounds: &[u64],
        samples: impl IntoIterator<Item = (Sample, Distribution)>,
    ) {
        let samples = samples.into_iter().flat_map(|(labelled, seen)| {
            let buckets = bounds.iter().map(|bound| (*bound, seen.count_up_to(*bound)));
            labelled.into_histogram(buckets, seen.count(), seen.sum_s())
        });
        self.add(Kind::Histogram, name, help, samples);
    }

    pub(in crate::operations) fn list(&self) -> &[Family] {
        &self.0
    }

    /// All families as Prometheus reads them.
    pub(super) fn into_text(self) -> String {
        let mut text = String::new();
        for Family { name, kind, help, samples } in self.0 {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {}", kind.as_str());
            for (end, sample) in samples {
                let _ = match sample.labels.is_empty() {
                    true => writeln!(text, "{name}{end} {}", sample.value),
                    false => writeln!(text, "{name}{end}{{{}}} {}", sample.labels_text(), sample.value),
                };
            }
        }
        text
    }

    fn add(&mut self, kind: Kind, name: &str, help: &str, samples: impl IntoIterator<Item = (&'static str, Sample)>) {
        let (name, help) = (name.to_owned(), help.to_owned());
        self.0.push(Family { name, kind, help, samples: samples.into_iter().collect() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_are_written_as_prometheus_reads_them() {
        let mut families = Families::default();
        families.gauge("height", "Blocks.", [Sample::new(7).label("channel", "a").label("b", "x\"y\\z\n")]);
        families.counter("seen", "Seen.", [Sample::holds(true)]);
        families.summary("took_seconds", "Time.", [(Sample::new(1.5), Sample::new(3))]);
        let expected = "# HELP height Blocks.\n# TYPE height gauge\nheight{channel=\"a\",b=\"x\\\"y\\\\z\\n\"} 7\n\
                        # HELP seen Seen.\n# TYPE seen counter\nseen 1\n\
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
        families.histogram("took", "Time.", [(Sample::new("").label("channel", "a"), &seen)]);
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
