//! Runs many seeds of the worlds whose result is a list of named figures.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use crate::checkers::Violation;

/// A kind of world.
#[derive(Clone, Copy, Debug)]
pub struct Worlds {
    /// What selects it on the command line.
    pub flag: &'static str,
    /// Runs a seed, and tells its story if that is wanted.
    pub run: fn(u64, bool) -> Outcome,
}

/// The result of one seed.
#[derive(Debug, Default)]
pub struct Outcome {
    /// How often each notable thing has happened.
    pub counts: BTreeMap<&'static str, u64>,
    /// Figures of which the highest matters.
    pub maxima: BTreeMap<&'static str, u64>,
    /// The first property that was violated, if any.
    pub violation: Option<Violation>,
    /// Equal for equal runs.
    pub hash: u64,
    /// What happened, if that was asked for.
    pub story: Vec<String>,
}

/// The result of a range of seeds.
#[derive(Debug, Default)]
pub struct Summary {
    flag: &'static str,
    /// How many have run.
    pub seeds: u64,
    /// The sum of their counts.
    pub counts: BTreeMap<&'static str, u64>,
    /// The highest value of each figure, and its seed.
    pub maxima: BTreeMap<&'static str, (u64, u64)>,
    /// Those that failed, and why.
    pub failures: BTreeMap<u64, String>,
}

impl Worlds {
    /// Runs seeds on so many threads, until so many have failed. With `is_twice`, two runs of each must have equal hashes.
    #[must_use]
    pub fn series(self, seeds: Range<u64>, jobs: usize, failures_max: usize, is_twice: bool) -> Summary {
        let (next, summary) =
            (AtomicU64::new(seeds.start), Mutex::new(Summary { flag: self.flag, ..Summary::default() }));
        let work = || {
            while let Some(seed) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|seed| *seed < seeds.end) {
                let mut outcome = (self.run)(seed, false);
                if outcome.violation.is_none() && is_twice && (self.run)(seed, false).hash != outcome.hash {
                    let what = "two runs have different hashes".to_owned();
                    outcome.violation = Some(Violation { property: "determinism", what });
                }
                let mut summary = summary.lock().unwrap_or_else(PoisonError::into_inner);
                summary.add(seed, outcome);
                if summary.failures.len() >= failures_max {
                    return;
                }
            }
        };
        std::thread::scope(|scope| (0..jobs.max(1)).for_each(|_| drop(scope.spawn(work))));
        summary.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Summary {
    fn add(&mut self, seed: u64, outcome: Outcome) {
        self.seeds += 1;
        outcome.counts.into_iter().for_each(|(what, count)| *self.counts.entry(what).or_default() += count);
        for (what, value) in outcome.maxima {
            let highest = self.maxima.entry(what).or_default();
            *highest = (value, seed).max(*highest);
        }
        self.failures.extend(outcome.violation.map(|it| (seed, format!("{}: {}", it.property, it.what))));
    }

    /// The figures, and how to replay each failure.
    #[must_use]
    pub fn report(&self) -> String {
        let counts = self.counts.iter().map(|(what, count)| format!("{count:>9} {what}\n"));
        let maxima =
            self.maxima.iter().map(|(what, (value, seed))| format!("{value:>9} {what}, at most (seed {seed})\n"));
        let failures = self.failures.iter().map(|(seed, why)| {
            format!("seed {seed} FAILED {why}\n  cargo run -p simulator -- {} --seed {seed} --trace\n", self.flag)
        });
        let end = format!("{} seeds, {} failures", self.seeds, self.failures.len());
        counts.chain(maxima).chain(failures).chain([end]).collect()
    }
}
