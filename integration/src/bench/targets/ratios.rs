//! The targets that are ratios within one run, which carry over between machines better than absolute figures.

use crate::bench::numbers::Spread;
use crate::bench::table::Goal::{self, AtLeast, AtMost};
use crate::bench::table::{Row, Unit};

/// One row divided by another, or by the time of one verification.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ratio {
    pub(super) name: &'static str,
    what: &'static str,
    of: &'static str,
    /// None for V, one P-256 verification as measured just before.
    to: Option<&'static str>,
    pub(super) goal: Option<Goal>,
}

/// The figure of a row in one run.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) row: String,
    pub(super) run: u32,
    pub(super) value: f64,
    pub(super) verification_us: f64,
}

impl Ratio {
    /// The rows that it needs.
    pub(super) fn operands(&self) -> impl Iterator<Item = &'static str> + use<> {
        std::iter::once(self.of).chain(self.to)
    }

    /// Its row, with the conditions of the dividend and the failures of both operands. None if one was not measured.
    pub(super) fn row(&self, rows: &[Row], samples: &[Sample]) -> Option<Row> {
        let operands: Vec<&Row> =
            self.operands().map(|name| rows.iter().find(|row| row.name == name)).collect::<Option<_>>()?;
        let divide = |sample: &Sample| {
            let divisor = match self.to {
                Some(to) => samples.iter().find(|other| other.row == to && other.run == sample.run)?.value,
                None => sample.verification_us,
            };
            Some(sample.value / divisor).filter(|ratio| ratio.is_finite())
        };
        let values: Vec<f64> = samples.iter().filter(|sample| sample.row == self.of).filter_map(divide).collect();
        Some(Row {
            name: self.name.to_owned(),
            what: format!("{} ({} / {})", self.what, self.of, self.to.unwrap_or("V")),
            unit: if self.to.is_some() { Unit::Ratio } else { Unit::Verifications },
            goal: self.goal,
            spread: Spread::of(&values),
            values,
            failures: operands.iter().flat_map(|row| row.failures.iter().cloned()).collect(),
            ..Row::clone(operands.first()?)
        })
    }
}

/// Every ratio, in the order of the table.
pub(super) fn all() -> Vec<Ratio> {
    let target = |(name, what, of, to, goal)| Ratio { name, what, of, to, goal: Some(goal) };
    let other = |(name, what, of, to)| Ratio { name, what, of, to, goal: None };
    [&TARGETS.map(target)[..], &OTHERS.map(other)].concat()
}

/// Name, description, dividend, divisor, target.
const TARGETS: [(&str, &str, &str, Option<&str>, Goal); 8] = [
    ("headline-vs-etcdraft", "to etcdraft sent once", "headline-rate", Some("etcdraft-headline-rate"), AtLeast(1.5)),
    ("headline-vs-smartbft", "both sent to all", "headline-rate", Some("smartbft-headline-rate"), AtLeast(8.0)),
    ("once-vs-etcdraft", "both sent once", "once-rate", Some("etcdraft-once-rate"), AtLeast(2.5)),
    ("all-vs-etcdraft", "sent to all, to etcdraft sent once", "all-rate", Some("etcdraft-once-rate"), AtLeast(1.75)),
    ("paced-all-p50-vs-etcdraft", PACED_ALL, "paced-all-p50", Some("etcdraft-paced-p50"), AtMost(1.0)),
    ("paced-all-p99-vs-etcdraft", PACED_ALL, "paced-all-p99", Some("etcdraft-paced-p99"), AtMost(1.0)),
    ("small-serial-v", "the busiest serial task, 1.3 KB", "small-serial", None, AtMost(0.016)),
    ("large-serial-v", "the busiest serial task, headline load", "large-serial", None, AtMost(0.05)),
];

/// The same without a target.
const OTHERS: [(&str, &str, &str, Option<&str>); 15] = [
    ("all-vs-once", "throughput sent to all, to sent once", "all-rate", Some("once-rate")),
    ("all-cost-vs-once", "a node's cost sent to all, to sent once", "all-cost", Some("once-cost")),
    ("streams-vs-etcdraft", "both over long-lived streams", "system-nodes", Some("etcdraft-rate")),
    ("real-nodes-v", "a node's cost, every node verifies", "real-nodes", None),
    ("real-frontends-v", "a node's cost, only the frontend verifies", "real-frontends", None),
    ("frontend-admits-v", "cost at the frontend that admits", "frontend-admits", None),
    ("opaque-40-v", "a node's cost, unsigned 40 B", "opaque-40", None),
    ("opaque-1k-v", "a node's cost, unsigned 1 KiB", "opaque-1k", None),
    ("paced-once-p50-vs-etcdraft", PACED_ONCE, "paced-once-p50", Some("etcdraft-paced-p50")),
    ("paced-once-p99-vs-etcdraft", PACED_ONCE, "paced-once-p99", Some("etcdraft-paced-p99")),
    ("alone-once-vs-etcdraft", ALONE_ONCE, "alone-once-p50", Some("etcdraft-alone-p50")),
    ("alone-all-vs-etcdraft", ALONE_ALL, "alone-all-p50", Some("etcdraft-alone-p50")),
    ("steady-vs-saturated", "a node's cost at 1,000/s, to saturation", "steady-cost", Some("once-cost")),
    ("paced-vs-saturated", "the same with blocks of 10 at 1,000/s", "paced-once-cost", Some("once-cost")),
    ("channels-100-vs-1", "a node's cost with 100 channels, to one", "channels-100-cost", Some("channels-1-cost")),
];

const PACED_ONCE: &str = "1,000/s in blocks of 10, both sent once";
const PACED_ALL: &str = "1,000/s in blocks of 10, sent to all, to etcdraft sent once";
const ALONE_ONCE: &str = "one envelope at a time, both sent once";
const ALONE_ALL: &str = "one envelope at a time, sent to all, to etcdraft sent once";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::bench::scenarios;
    use crate::bench::table::tests::row;

    fn ratio(name: &str) -> Ratio {
        all().into_iter().find(|ratio| ratio.name == name).unwrap()
    }

    fn sample(row: &str, run: u32, value: f64) -> Sample {
        Sample { row: row.to_owned(), run, value, verification_us: 50.0 * f64::from(run) }
    }

    #[test]
    fn no_ratio_of_two_rows_takes_one_from_an_unpaired_scenario() {
        let unpaired: Vec<_> = scenarios::all().into_iter().filter(|scenario| scenario.is_unpaired).collect();
        assert!(!unpaired.is_empty());
        for operand in all().iter().filter(|ratio| ratio.to.is_some()).flat_map(Ratio::operands) {
            assert!(!unpaired.iter().any(|scenario| scenario.is_called(operand)), "{operand}");
        }
    }

    #[test]
    fn every_ratio_divides_like_by_like_and_has_a_name_of_its_own() {
        let rows: Vec<Row> = scenarios::all().iter().flat_map(|scenario| scenario.rows(1)).collect();
        let mut names: BTreeSet<&str> = rows.iter().map(|row| row.name.as_str()).collect();
        for ratio in all() {
            let unit = |name| rows.iter().find(|row| row.name == name).unwrap().unit;
            assert_eq!(unit(ratio.of), ratio.to.map_or(Unit::CpuUsPerEnvelope, unit), "{}", ratio.name);
            assert!(names.insert(ratio.name), "{}", ratio.name);
        }
    }

    #[test]
    fn only_figures_of_the_same_run_are_divided() {
        let mut rows = ["all-rate", "etcdraft-once-rate"].map(|name| row(name, Unit::EnvelopesPerS, None, &[]));
        rows[1].failures.push("run 2: no leader".to_owned());
        let dividends = [(1, 10.0), (2, 99.0), (3, 30.0)].map(|(run, value)| sample("all-rate", run, value));
        let samples =
            [&dividends[..], &[sample("etcdraft-once-rate", 3, 30.0), sample("etcdraft-once-rate", 1, 20.0)]].concat();
        let found = ratio("all-vs-etcdraft").row(&rows, &samples).unwrap();
        assert_eq!((&found.values[..], found.is_met(), found.failures.len()), (&[0.5, 1.0][..], Some(false), 1));
        assert_eq!(ratio("all-vs-once").row(&rows, &samples), None);
    }

    #[test]
    fn a_cost_is_divided_by_the_verification_of_its_run() {
        let rows = [row("real-nodes", Unit::CpuUsPerEnvelope, None, &[])];
        let samples = [sample("real-nodes", 1, 25.0), sample("real-nodes", 2, 25.0)];
        let found = ratio("real-nodes-v").row(&rows, &samples).unwrap();
        assert_eq!((&found.values[..], found.unit), (&[0.5, 0.25][..], Unit::Verifications));
    }
}
