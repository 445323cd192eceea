//! The figures that can be taken from the loads of a scenario.

use replica_host::stages::Stage;

use crate::bench::load::Outcome;
use crate::bench::table::Unit;
use crate::loadgen::ProcessCost;

/// One kind of figure.
#[derive(Clone, Copy, Debug)]
pub(in crate::bench) struct Measure {
    /// Ends the name of its row, unless the row has a name of its own.
    pub(super) suffix: &'static str,
    pub(super) what: &'static str,
    pub(super) unit: Unit,
    pub(in crate::bench) of: fn(&[Outcome]) -> Option<f64>,
}

pub(super) const RATE: Measure = Measure {
    suffix: "rate",
    what: "throughput",
    unit: Unit::EnvelopesPerS,
    of: |outcomes| Some(outcomes.first()?.delivered_per_s()),
};

pub(super) const BYTE_RATE: Measure = Measure {
    suffix: "bytes",
    what: "ordered in a second",
    unit: Unit::MiB,
    of: |outcomes| {
        let outcome = outcomes.first()?;
        Some(outcome.delivered_per_s() * outcome.report.conditions.envelope_bytes / f64::from(1 << 20))
    },
};

/// More processors do not shorten it, so it bounds the throughput of any machine.
pub(super) const SERIAL: Measure = Measure {
    suffix: "serial",
    what: "processor time of the busiest serial task at any node",
    unit: Unit::CpuUsPerEnvelope,
    of: |outcomes| {
        let outcome = outcomes.first()?;
        SERIAL_TASKS.iter().flat_map(|stages| outcome.stage_costs(stages)).reduce(f64::max)
    },
};

/// The stages of each task that a group has only once. The effects task and the executor count together.
const SERIAL_TASKS: [&[Stage]; 5] = [
    &[Stage::Relay],
    &[Stage::Order],
    &[Stage::Journal],
    &[Stage::Perform, Stage::SignVote, Stage::Cut],
    &[Stage::Ledger],
];

pub(super) const HASHES: Measure = Measure {
    suffix: "hashes",
    what: "times that the busiest node hashes a byte with SHA-256",
    unit: Unit::Ratio,
    of: |outcomes| {
        let Outcome { report, hashed_bytes, .. } = outcomes.first()?;
        Some((*hashed_bytes)? as f64 / (report.counts.sent as f64 * report.conditions.envelope_bytes))
    },
};

pub(super) const BUSY_SHARE: Measure = Measure {
    suffix: "busy",
    what: "use of the machine's processors, by all processes",
    unit: Unit::Percent,
    of: |outcomes| {
        let Outcome { report, .. } = outcomes.first()?;
        let measured = report.nodes.iter().chain([&report.loadgen]).filter_map(|process| process.cpu_us_per_envelope);
        let processors = measured.sum::<f64>() * report.rates.delivered_per_s / 1e6;
        Some(100.0 * (processors + report.machine.processors_used_by_others?) / report.machine.processors as f64)
    },
};

pub(super) const VERIFICATION_GROWTH: Measure = Measure {
    suffix: "growth",
    what: "time to verify a client's signature with 2,000 known signers, to that with one",
    unit: Unit::Ratio,
    of: |outcomes| {
        let cost = |outcome: &Outcome| outcome.stage_costs(&[Stage::VerifyClient]).sum::<f64>();
        Some(cost(outcomes.get(1)?) / cost(outcomes.first()?))
    },
};

pub(super) const COST: Measure = Measure {
    suffix: "cost",
    what: "processor time at a node",
    unit: Unit::CpuUsPerEnvelope,
    of: |outcomes| outcomes.first()?.node_cost(),
};

pub(super) const FRONTEND_COST: Measure =
    Measure { what: "processor time at the frontend", of: |outcomes| outcomes.first()?.frontend_cost(), ..COST };

pub(super) const P50: Measure = Measure {
    suffix: "p50",
    what: "median latency",
    unit: Unit::Milliseconds,
    of: |outcomes| Some(outcomes.first()?.report.latency.p50_ms),
};

pub(super) const P99: Measure = Measure {
    suffix: "p99",
    what: "99th percentile of latency",
    unit: Unit::Milliseconds,
    of: |outcomes| Some(outcomes.first()?.report.latency.p99_ms),
};

pub(super) const DISK: Measure = Measure {
    suffix: "disk",
    what: "written to disk by a node",
    unit: Unit::BytesPerEnvelope,
    of: |outcomes| outcomes.first()?.node_mean(|node| node.written_bytes_per_envelope),
};

/// It is near zero where every thread finds a free processor, so it tells the protocol's delay from the machine's.
pub(super) const WAITING: Measure = Measure {
    suffix: "waiting",
    what: "time that a node's threads wait for a processor, relative to the time that they run",
    unit: Unit::Percent,
    of: |outcomes| {
        let share = |node: &ProcessCost| Some(100.0 * node.waiting_us_per_envelope? / node.cpu_us_per_envelope?);
        outcomes.first()?.node_mean(share)
    },
};

pub(super) const MEMORY: Measure = Measure {
    suffix: "memory",
    what: "peak resident memory of a node",
    unit: Unit::MiB,
    of: |outcomes| outcomes.first()?.report.nodes.iter().map(|node| node.resident_max_mib).max_by(f64::total_cmp),
};

pub(super) const GROWTH: Measure = Measure {
    suffix: "growth",
    what: "growth of a node's resident memory after the first fifth",
    unit: Unit::Percent,
    of: |outcomes| growth_percent(&outcomes.first()?.node_memory()),
};

pub(super) const RECEIVERS_SHARE: Measure = Measure {
    suffix: "share",
    what: "throughput with 32 Deliver streams over TLS, as a share of that with one",
    unit: Unit::Percent,
    of: |outcomes| match outcomes {
        [one, many] => Some(100.0 * many.delivered_per_s() / one.delivered_per_s()),
        _ => None,
    },
};

/// By how much more memory the node that grew most had in the last tenth of the time than in the tenth behind the first
/// fifth, which is for warming up. `memory` is a list of the nodes' for each moment.
fn growth_percent(memory: &[Vec<f64>]) -> Option<f64> {
    let tenth = memory.len() / 10;
    if tenth == 0 {
        return None;
    }
    let nodes = memory.iter().map(Vec::len).min()?;
    let mean = |part: &[Vec<f64>], node: usize| part.iter().map(|at| at[node]).sum::<f64>() / part.len() as f64;
    let growth = |node| {
        let (early, late) = (mean(&memory[2 * tenth..3 * tenth], node), mean(&memory[memory.len() - tenth..], node));
        100.0 * (late / early - 1.0)
    };
    (0..nodes).map(growth).max_by(f64::total_cmp)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn growth_is_that_of_the_node_that_grew_most_after_the_start() {
        let flat: Vec<Vec<f64>> = (0..100).map(|at| if at < 20 { vec![1.0, 1.0] } else { vec![100.0, 50.0] }).collect();
        assert_eq!(growth_percent(&flat), Some(0.0));
        let growing: Vec<Vec<f64>> =
            flat.iter().zip(0..).map(|(it, at)| vec![it[0], if at < 90 { 50.0 } else { 60.0 }]).collect();
        assert!((growth_percent(&growing).unwrap() - 20.0).abs() < 1e-9);
        assert_eq!(growth_percent(&flat[..9]), None, "too short to say");
        assert_eq!(growth_percent(&[]), None);
    }
}
