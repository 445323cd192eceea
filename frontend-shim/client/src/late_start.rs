//! Decides at which block a ledger continues if the orderers have pruned its next one.
//!
//! See docs/internals/pruning.md#fast-forward.
//!
//! The caller asks the orderers (*sources*) for the numbers of their first blocks, and passes the answers and the time.
//! It then fetches the first blocks that the [`Attempt`] names, until other sources confirm one. Up to `f` sources may
//! lie.

mod consenter_addresses;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::fmt::Display;
use std::time::{Duration, Instant};

pub use self::consenter_addresses::ConsenterAddresses;

/// The search for a later first block, for a ledger whose next block the orderers may have pruned.
#[derive(Debug)]
pub struct LateStart {
    next: u64,
    /// Since when a correct orderer has been among those that claim to have pruned the next block. An outage before
    /// that does not use up the wait for an orderer that has the block.
    pruned_since: Option<Instant>,
    pause: Duration,
}

/// The address of an orderer, and the number of the first block that it claims to have; `None` if it has not answered.
pub type Claim<'a> = (&'a str, Option<u64>);

/// One attempt to continue a ledger at a later block, because its next one is pruned. Lists the blocks to try, after
/// the orderers have each named their first.
#[derive(Debug)]
pub struct Attempt<'a> {
    consenters: &'a ConsenterAddresses,
    /// The numbers of the blocks at which the ledger could continue, lowest first, each with the orderer that has the
    /// block.
    starts: VecDeque<(u64, &'a str)>,
    obstacles: Vec<String>,
}

impl LateStart {
    /// Starts the search for a ledger whose next block is `next`.
    #[must_use]
    pub const fn new(next: u64) -> Self {
        Self { next, pruned_since: None, pause: PAUSE_MIN }
    }

    /// How long to wait before the orderers are asked for their first blocks. The pause doubles with each call, up to a
    /// limit.
    pub fn pause(&mut self) -> Duration {
        let pause = self.pause;
        self.pause = (pause * 2).min(PAUSE_MAX);
        pause
    }

    /// Evaluates the first block numbers that the orderers claim to have, one claim from each.
    pub fn on_claims<'a>(
        &mut self,
        now: Instant,
        consenters: &'a ConsenterAddresses,
        claims: &[Claim<'a>],
    ) -> Attempt<'a> {
        let (starts, obstacles) = match self.starts(now, consenters, claims) {
            Ok(starts) => (starts, Vec::new()),
            Err(obstacle) => (VecDeque::new(), vec![obstacle]),
        };
        Attempt { consenters, starts, obstacles }
    }

    fn starts<'a>(
        &mut self,
        now: Instant,
        consenters: &ConsenterAddresses,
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
        // Whether a correct orderer is among those that claim to have pruned every block below `first`.
        let is_reached =
            |first: u64| consenters.include_correct(pruned.iter().filter(|it| it.0 >= first).map(|it| it.1));
        if !is_reached(lowest) {
            return Err(format!("they count for at most {} consenters, who may be faulty", consenters.faults()));
        }
        let is_overdue = now.duration_since(*self.pruned_since.insert(since.unwrap_or(now))) >= TIMEOUT;
        if !is_overdue && !others.is_empty() {
            return Err(format!("it waits for {}, which may have the block", others.join(", ")));
        }
        Ok(pruned.iter().copied().filter(|(first, _)| is_reached(*first) && (is_overdue || *first == lowest)).collect())
    }
}

impl<'a> Attempt<'a> {
    /// The next block at which to try to continue the ledger, and the orderer to fetch from. `None` ends the attempt.
    pub fn next_start(&mut self) -> Option<(u64, &'a str)> {
        self.starts.pop_front()
    }

    /// Records that the orderer `source` has not supplied valid blocks with which the ledger could continue.
    pub fn on_failed(&mut self, source: &str, why: impl Display) {
        self.obstacles.push(format!("{source}: {why}"));
    }

    /// Whether the ledger may continue with the first blocks that the orderer `source` has kept after pruning.
    /// `confirming` are the orderers that have equal blocks, and must include a correct one.
    pub fn may_begin<'b>(&mut self, source: &str, confirming: impl IntoIterator<Item = &'b str>) -> bool {
        let is_confirmed = self.consenters.include_correct(confirming);
        if !is_confirmed {
            self.on_failed(source, "too few other orderers confirm its blocks");
        }
        is_confirmed
    }

    /// Why the ledger could not continue at a later block. `None` if no orderer claims to have pruned the ledger's next
    /// block.
    #[must_use]
    pub fn obstacle(&self) -> Option<String> {
        (!self.obstacles.is_empty()).then(|| self.obstacles.join("; "))
    }
}

/// The first pause between attempts to continue a ledger at a later block. Later pauses double, up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// How long to wait for an orderer that may still have the ledger's next block, or that has the lowest first block.
const TIMEOUT: Duration = Duration::from_secs(60);
