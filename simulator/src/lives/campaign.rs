//! Runs many worlds of channels.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use super::run;

/// The result of a range of seeds.
#[derive(Debug, Default)]
pub struct Summary {
    /// How many have run.
    pub seeds: u64,
    /// The sum of their counts.
    pub counts: BTreeMap<&'static str, u64>,
    /// Those that failed, and why.
    pub failures: BTreeMap<u64, String>,
}

/// Runs seeds on so many threads, until so many have failed. With `is_twice`, two runs of each must have equal hashes.
#[must_use]
pub fn campaign(seeds: Range<u64>, jobs: usize, failures_max: usize, is_twice: bool) -> Summary {
    let (next, summary) = (AtomicU64::new(seeds.start), Mutex::new(Summary::default()));
    let work = || {
        while let Some(seed) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|seed| *seed < seeds.end) {
            let outcome = run(seed, false);
            let mut failure = outcome.violation.map(|it| format!("{}: {}", it.property, it.what));
            if failure.is_none() && is_twice && run(seed, false).hash != outcome.hash {
                failure = Some("determinism: two runs have different hashes".to_owned());
            }
            let mut summary = summary.lock().unwrap_or_else(PoisonError::into_inner);
            summary.seeds += 1;
            outcome.counts.into_iter().for_each(|(what, count)| *summary.counts.entry(what).or_default() += count);
            summary.failures.extend(failure.map(|failure| (seed, failure)));
            if summary.failures.len() >= failures_max {
                return;
            }
        }
    };
    std::thread::scope(|scope| (0..jobs.max(1)).for_each(|_| drop(scope.spawn(work))));
    summary.into_inner().unwrap_or_else(PoisonError::into_inner)
}

impl Summary {
    /// The counts, and how to replay each failure.
    #[must_use]
    pub fn report(&self) -> String {
        let counts = self.counts.iter().map(|(what, count)| format!("{count:>9} {what}\n"));
        let failures = self.failures.iter().map(|(seed, why)| {
            format!("seed {seed} FAILED {why}\n  cargo run -p simulator -- --lives --seed {seed} --trace\n")
        });
        counts.chain(failures).chain([format!("{} seeds, {} failures", self.seeds, self.failures.len())]).collect()
    }
}
