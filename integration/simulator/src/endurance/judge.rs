//! Measures the harm that an adversary does, and says how much is too much (docs/internals/liveness.md).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use mod_smart::{Decision, Digest, Replica};

use super::setting::Mishap;
use super::strategy::Plan;
use crate::checkers::Violation;
use crate::series::Outcome;

/// The worst that was seen in a run.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Harm {
    /// From the acknowledgement of a request to its first delivery at a correct replica.
    wait: Duration,
    /// From the first delivery of an instance to that at another correct replica.
    lag: Duration,
    /// From the start on an empty disk to the first vote of a correct replica.
    founding: Duration,
    /// Of the requests that clients had. Without an adversary all are ordered.
    unordered_percent: u64,
    leader_changes: u64,
    is_forked: bool,
}

/// Watches the clients and the correct replicas.
#[derive(Default)]
pub(super) struct HarmMonitor {
    harm: Harm,
    is_calm: bool,
    submitted: u64,
    /// Acknowledged and not ordered, since when.
    owed: BTreeMap<u64, Duration>,
    ordered: BTreeSet<u64>,
    /// Each instance's batch and its first delivery.
    decided: Vec<(Digest, Duration)>,
}

impl HarmMonitor {
    /// The number of a new request.
    pub const fn submit(&mut self) -> u64 {
        self.submitted += 1;
        self.submitted
    }

    pub fn acknowledged(&mut self, number: u64, now: Duration) {
        if !self.ordered.contains(&number) {
            self.owed.entry(number).or_insert(now);
        }
    }

    pub fn delivered(&mut self, decision: &Decision, now: Duration) {
        let digest = decision.proof.digest();
        match self.decided.get(decision.instance.0 as usize - 1) {
            Some((first, _)) => self.harm.is_forked |= *first != digest,
            None => self.decided.push((digest, now)),
        }
        for &body in decision.requests.iter().flat_map(|request| request.value().body.as_chunks().0) {
            self.ordered.insert(u64::from_be_bytes(body));
            self.owed.remove(&u64::from_be_bytes(body));
        }
    }

    /// A correct member is back. While it was down, more than `f` were faulty, so nothing was promised.
    pub fn forgive(&mut self, now: Duration) {
        self.owed.values_mut().for_each(|since| *since = now);
    }

    /// Each replica comes with the time at which its disk was new.
    pub fn look<'a>(&mut self, correct: impl Iterator<Item = (&'a Replica, Duration)>, now: Duration) {
        let (harm, wait) = (&mut self.harm, self.owed.values().min().map_or(Duration::ZERO, |since| now - *since));
        harm.wait = harm.wait.max(wait);
        self.is_calm = wait < CALM && 10 * self.ordered.len() as u64 >= 9 * self.submitted;
        for (replica, born) in correct {
            let next = self.decided.get(replica.delivered().0 as usize);
            let lag = next.map_or(Duration::ZERO, |(_, since)| now - born.max(*since));
            harm.lag = harm.lag.max(lag);
            harm.founding = if replica.is_silent() { harm.founding.max(now - born) } else { harm.founding };
            harm.leader_changes = harm.leader_changes.max(replica.regency().0);
            self.is_calm &= lag < CALM && !replica.is_silent();
        }
    }

    /// Whether, at the last look, all voted and nothing was late.
    pub const fn is_calm(&self) -> bool {
        self.is_calm
    }

    /// Leaves the throughput out: in a short run, what is in flight would count as lost.
    pub const fn cut_short(&self) -> Harm {
        self.harm
    }

    pub fn finish(self) -> Harm {
        Harm { unordered_percent: 100 - 100 * self.ordered.len() as u64 / self.submitted.max(1), ..self.harm }
    }
}

impl Harm {
    /// What the search climbs: how near each figure is to its bound, in thousandths. The nearest counts most.
    pub fn severity(&self) -> u128 {
        let times = [self.wait, self.lag, self.founding].map(|time| 1000 * time.as_millis() / BOUND.as_millis());
        let all = times.into_iter().chain([u128::from(1000 * self.unordered_percent / UNORDERED_PERCENT_MAX)]);
        all.map(|nearness| nearness * nearness).sum()
    }

    pub fn violation(&self, plan: &Plan) -> Option<Violation> {
        let is_readmission = matches!(plan.setting.mishap, Some((Mishap::LostDisk(_), _)));
        let broken = [
            ("agreement", self.is_forked),
            ("voting", self.founding > if is_readmission { READMISSION_BOUND } else { BOUND }),
            ("bounded lag", self.lag > BOUND),
            ("bounded wait", self.wait > BOUND),
            ("throughput", self.unordered_percent >= UNORDERED_PERCENT_MAX),
        ];
        let (property, _) = broken.into_iter().find(|(_, is_broken)| *is_broken)?;
        Some(Violation { property, what: format!("{self}, in {plan}") })
    }

    pub fn record(&self, plan: &Plan, outcome: &mut Outcome) {
        // A mishap can change the leader too, so only these show that the adversary does anything.
        if self.leader_changes > 0 && plan.setting.mishap.is_none() {
            *outcome.counts.entry("runs with a leader change and no mishap").or_default() += 1;
        }
        let figures = [
            ("ms from acknowledgement to order", self.wait.as_millis() as u64),
            ("ms of lag", self.lag.as_millis() as u64),
            ("ms until all correct members vote", self.founding.as_millis() as u64),
            ("% of the load unordered", self.unordered_percent),
            ("regencies", self.leader_changes),
        ];
        for (what, value) in figures {
            let highest = outcome.maxima.entry(what).or_default();
            *highest = value.max(*highest);
        }
    }
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { wait, lag, founding, unordered_percent, leader_changes, .. } = self;
        write!(f, "wait {wait:.1?}, lag {lag:.1?}, founding {founding:.1?}, {unordered_percent} % unordered, ")?;
        write!(f, "regency {leader_changes}")
    }
}

const CALM: Duration = Duration::from_millis(200);
const BOUND: Duration = Duration::from_secs(10);
/// A replica that has lost its disk first waits 10 s for the adversary to offer what it had promised.
const READMISSION_BOUND: Duration = Duration::from_secs(15);
const UNORDERED_PERCENT_MAX: u64 = 50;
