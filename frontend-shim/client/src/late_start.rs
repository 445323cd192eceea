//! Decides at which block a ledger continues if the orderers have pruned its next one.
//!
//! See docs/internals/pruning.md#fast-forward.
//!
//! The caller asks the sources for their first blocks, and passes the answers and the time. It then fetches the starts
//! that the [`Attempt`] names, until one is confirmed. Up to `f` sources may lie.

#[cfg(test)]
mod tests;
mod witnesses;

use std::collections::VecDeque;
use std::fmt::Display;
use std::time::{Duration, Instant};

pub use self::witnesses::ConsenterAddresses;

/// The search for a later first block, for a ledger whose next block the sources may have pruned.
#[derive(Debug)]
pub struct LateStart {
    next: u64,
    /// Since when a correct source has been among those that claim to have pruned the next block. An outage before that
    /// does not use up the wait for a source that has the block.
    pruned_since: Option<Instant>,
    pause: Duration,
}

/// The address of a source, and the first block that the source claims to have; `None` if it has not answered.
pub type Claim<'a> = (&'a str, Option<u64>);

/// One attempt to fast-forward a ledger: the first blocks to try, after one round of claims by the sources.
#[derive(Debug)]
pub struct Attempt<'a> {
    witnesses: &'a ConsenterAddresses,
    /// The first blocks to try, lowest first, each with its source.
    starts: VecDeque<(u64, &'a str)>,
    obstacles: Vec<String>,
}

impl LateStart {
    /// Starts the search for a ledger whose next block is `next`.
    #[must_use]
    pub const fn new(next: u64) -> Self {
        Self { next, pruned_since: None, pause: PAUSE_MIN }
    }

    /// How long to wait before the sources are asked. The pause doubles with each call, up to a limit.
    pub fn pause(&mut self) -> Duration {
        let pause = self.pause;
        self.pause = (pause * 2).min(PAUSE_MAX);
        pause
    }

    /// Evaluates a round of claims, one from each source.
    pub fn on_claims<'a>(
        &mut self,
        now: Instant,
        witnesses: &'a ConsenterAddresses,
        claims: &[Claim<'a>],
    ) -> Attempt<'a> {
        let (starts, obstacles) = match self.starts(now, witnesses, claims) {
            Ok(starts) => (starts, Vec::new()),
            Err(obstacle) => (VecDeque::new(), vec![obstacle]),
        };
        Attempt { witnesses, starts, obstacles }
    }

    fn starts<'a>(
        &mut self,
        now: Instant,
        witnesses: &ConsenterAddresses,
        claims: &[Claim<'a>],
    ) -> Result<VecDeque<(u64, &'a str)>, String> {
        let (mut pruned, mut others) = (Vec::new(), Vec::new());
        for &(source, first) in claims {
            match first.filter(|first| *first > self.next) {
                Some(first) => pruned.push((first, source)),
                None => others.push(source),
            }
        }
        pruned.sort_unstable();
        let since = self.pruned_since.take();
        let Some(&(lowest, _)) = pruned.first() else { return Ok(VecDeque::new()) };
        // Has a correct source dropped every block below this one?
        let is_reached =
            |first: u64| witnesses.include_correct(pruned.iter().filter(|it| it.0 >= first).map(|it| it.1));
        if !is_reached(lowest) {
            return Err(format!("they count for at most {} consenters, who may be faulty", witnesses.faults()));
        }
        let is_overdue = now.duration_since(*self.pruned_since.insert(since.unwrap_or(now))) >= TIMEOUT;
        if !is_overdue && !others.is_empty() {
            return Err(format!("it waits for {}, which may have the block", others.join(", ")));
        }
        Ok(pruned.iter().copied().filter(|(first, _)| is_reached(*first) && (is_overdue || *first == lowest)).collect())
    }
}

impl<'a> Attempt<'a> {
    /// The first block to try next, and the source to fetch its kept blocks from. `None` ends the attempt.
    pub fn next_start(&mut self) -> Option<(u64, &'a str)> {
        self.starts.pop_front()
    }

    /// Records that `source` has not supplied kept blocks that verify.
    pub fn on_failed(&mut self, source: &str, why: impl Display) {
        self.obstacles.push(format!("{source}: {why}"));
    }

    /// Whether the ledger may begin with the kept blocks of `source`. `confirming` are the sources that have equal
    /// blocks.
    pub fn may_begin<'b>(&mut self, source: &str, confirming: impl IntoIterator<Item = &'b str>) -> bool {
        let is_confirmed = self.witnesses.include_correct(confirming);
        if !is_confirmed {
            self.on_failed(source, "too few other orderers confirm its blocks");
        }
        is_confirmed
    }

    /// Why the ledger could not be fast-forwarded. `None` if no source claims to have pruned the block.
    #[must_use]
    pub fn obstacle(&self) -> Option<String> {
        (!self.obstacles.is_empty()).then(|| self.obstacles.join("; "))
    }
}

/// The first pause between attempts to fast-forward. Later pauses double, up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// How long to wait for a source that may still have the next block, or that has the lowest first block.
const TIMEOUT: Duration = Duration::from_secs(60);
