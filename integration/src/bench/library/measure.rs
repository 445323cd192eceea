//! Measures members under a running load, in the same way for both systems.
//!
//! The clients append a line for each result to a file, as BFT-SMaRt's own client does: the client's number, the
//! milliseconds since 1970, and the nanoseconds that the operation took.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use tokio::time::sleep;

use super::load::Load;
use crate::loadgen::usage::{Usage, machine_busy};
use crate::process::{Process, read_log};

/// What one load has shown.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Figures {
    /// Processor time for each operation, averaged over the members.
    pub(super) cpu_us: f64,
    pub(super) per_s: f64,
    /// Operations in flight on average. It is less than the load's if the clients cannot send fast enough.
    pub(super) in_flight: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) processors_used_by_others: f64,
}

/// Clients that have been started.
pub(super) struct Clients {
    pub(super) process: Process,
    pub(super) records: PathBuf,
    pub(super) load: Load,
}

struct Record {
    client: u64,
    at_ms: u64,
    latency_ns: u64,
}

/// What had been used at one moment.
struct Moment {
    at_ms: u64,
    members: Duration,
    /// The part of it that went into compiling Java.
    compilers: Duration,
    clients: Duration,
    machine: Duration,
}

impl Clients {
    /// Waits until all clients are at full pace, lets them warm the members up, and measures.
    pub(super) async fn measure(
        &mut self,
        members: &mut [Process],
        warmup: Duration,
        seconds: u64,
    ) -> anyhow::Result<Figures> {
        let load = self.load;
        self.wait_for(members, |records| {
            let mut counts = BTreeMap::new();
            records.iter().for_each(|record| *counts.entry(record.client).or_insert(0) += load.results_per_record());
            counts.values().filter(|count| **count > RAMP_OPERATIONS).count() == load.clients
        })
        .await?;
        sleep(warmup).await;
        let first = Moment::now(members, &self.process)?;
        sleep(Duration::from_secs(seconds)).await;
        let last = Moment::now(members, &self.process)?;
        // The file lags behind by what its writer buffers.
        let records = self.wait_for(members, |records| records.last().is_some_and(|it| it.at_ms >= last.at_ms)).await?;
        figures(&records, &(first..last), members.len(), load.results_per_record())
    }

    async fn wait_for(
        &mut self,
        members: &mut [Process],
        is_enough: impl Fn(&[Record]) -> bool,
    ) -> anyhow::Result<Vec<Record>> {
        let since = Instant::now();
        loop {
            members.iter_mut().chain([&mut self.process]).try_for_each(Process::ensure_running)?;
            let records = parse(&read_log(&self.records));
            if is_enough(&records) {
                return Ok(records);
            }
            ensure!(since.elapsed() < TIMEOUT, "the clients get no results\n{}", self.process.log_tail());
            sleep(POLL).await;
        }
    }
}

impl Moment {
    fn now(members: &[Process], clients: &Process) -> anyhow::Result<Self> {
        let cpu = |process: &Process| Usage::of(process.id()).map(|usage| usage.cpu.total());
        Ok(Self {
            at_ms: now_ms(),
            members: members.iter().map(cpu).sum::<anyhow::Result<_>>()?,
            compilers: members.iter().map(compiling).sum(),
            clients: cpu(clients)?,
            machine: machine_busy()?,
        })
    }
}

/// The processor time of a Java machine's compiler threads. A server that has run for hours has no such cost.
fn compiling(process: &Process) -> Duration {
    let threads = fs::read_dir(format!("/proc/{}/task", process.id())).into_iter().flatten().flatten();
    let compilers = threads.map(|it| it.path()).filter(|it| read_log(&it.join("comm")).contains(" CompilerThre"));
    let nanos = compilers.filter_map(|it| read_log(&it.join("schedstat")).split(' ').next()?.parse::<u64>().ok());
    Duration::from_nanos(nanos.sum())
}

fn figures(records: &[Record], span: &Range<Moment>, members: usize, per_record: usize) -> anyhow::Result<Figures> {
    let within = records.iter().filter(|record| (span.start.at_ms..span.end.at_ms).contains(&record.at_ms));
    let mut latencies: Vec<u64> = within.map(|record| record.latency_ns).collect();
    latencies.sort_unstable();
    let percentile = |percent: usize| {
        let nanos = latencies.get(latencies.len() * percent / 100).context("no result came while it was measured")?;
        anyhow::Ok(*nanos as f64 / 1e6)
    };
    let used = |of: fn(&Moment) -> Duration| of(&span.end).saturating_sub(of(&span.start)).as_secs_f64();
    let (operations, seconds) = ((latencies.len() * per_record) as f64, used(|it| Duration::from_millis(it.at_ms)));
    Ok(Figures {
        cpu_us: (used(|it| it.members) - used(|it| it.compilers)) * 1e6 / members as f64 / operations,
        per_s: operations / seconds,
        in_flight: latencies.iter().sum::<u64>() as f64 / 1e9 * per_record as f64 / seconds,
        p50_ms: percentile(50)?,
        p99_ms: percentile(99)?,
        processors_used_by_others: (used(|it| it.machine) - used(|it| it.members + it.clients)).max(0.0) / seconds,
    })
}

/// The last line may be half written, and is then left out.
fn parse(text: &str) -> Vec<Record> {
    let record = |line: &str| {
        let mut fields = line.strip_suffix('\n')?.split('\t').map(|field| field.parse().ok());
        Some(Record { client: fields.next()??, at_ms: fields.next()??, latency_ns: fields.next()?? })
    };
    text.split_inclusive('\n').filter_map(record).collect()
}

pub(super) fn now_ms() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// BFT-SMaRt's client sleeps after each of its first operations.
const RAMP_OPERATIONS: usize = 10;

pub(super) const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn only_results_within_the_span_count_and_compiling_does_not() {
        let records = parse("1\t999\t9\n1\t1000\t3000000\n2\t2999\t1000000\n2\t3000\t9\n1\t2000\t1");
        let moment = |at_ms, used: [u64; 4]| {
            let [members, compilers, clients, machine] = used.map(Duration::from_secs);
            Moment { at_ms, members, compilers, clients, machine }
        };
        let it = figures(&records, &(moment(1000, [1; 4])..moment(3000, [6, 2, 2, 8])), 4, 500).unwrap();
        assert_eq!([it.cpu_us, it.per_s, it.p99_ms, it.processors_used_by_others], [1000.0, 500.0, 3.0, 0.5]);
        assert_eq!(it.in_flight, 1.0);
    }
}
