//! Chooses the members that answer an operation: as few as its result needs.
//!
//! The choice only saves work. If the chosen members are late or disagree, the others are asked too, and the result
//! needs the same number of equal answers either way.

use std::time::Duration;

use mod_smart::{ReplicaId, Time, View, Voters};

use crate::identity::Caller;

/// A client's preference among the members, for one kind of operation.
pub(super) struct Responders {
    /// The members, most preferred first. Different callers begin with different members, so that all share the work.
    order: Vec<ReplicaId>,
    /// How long a result takes when all members are asked. Other rounds do not count, or a slow member would set its
    /// own limit.
    latency: Duration,
    /// Whether the last measurement confirmed `latency`, and no round was late since. Until then all members are asked.
    is_measured: bool,
    /// The number of rounds since all members were last asked.
    narrow_rounds: u32,
}

/// The members that are asked for the result of one operation.
#[derive(Clone, Copy)]
pub(super) struct Round {
    began: Time,
    pub(super) asked: Voters,
    /// When the remaining members are asked too. `None` if they have been.
    pub(super) widens_at: Option<Time>,
    preferred: Voters,
    /// Whether all serving members were asked from the beginning of the round.
    is_survey: bool,
}

impl Responders {
    pub(super) fn new(view: &View, caller: Caller) -> Self {
        let mut order: Vec<ReplicaId> = view.replicas().collect();
        order.rotate_left(usize::from(u16::from_le_bytes([caller.0[0], caller.0[1]])) % view.n());
        Self { order, latency: Duration::ZERO, is_measured: false, narrow_rounds: 0 }
    }

    /// Begins a round: chooses which of the `serving` members to ask.
    pub(super) fn begin(&mut self, now: Time, serving: Voters, is_enough: impl Fn(Voters) -> bool) -> Round {
        let mut preferred = Voters::NONE;
        for member in self.order.iter().filter(|member| serving.contains(**member)) {
            if !is_enough(preferred) {
                preferred.insert(*member);
            }
        }
        let is_survey = !self.is_measured || self.narrow_rounds >= NARROW_ROUNDS_MAX || preferred == serving;
        self.narrow_rounds = if is_survey { 0 } else { self.narrow_rounds + 1 };
        let (asked, widens_at) = if is_survey { (serving, None) } else { (preferred, Some(now.after(self.timeout()))) };
        Round { began: now, asked, widens_at, preferred, is_survey }
    }

    /// How long the chosen members may take before the others are asked too.
    pub(super) fn timeout(&self) -> Duration {
        self.latency * TIMEOUT_LATENCIES + NEGLIGIBLE
    }

    /// Adds `members` to a round, and returns those that had not been asked. Later rounds ask all members, until the
    /// latency has been measured again.
    pub(super) fn widen(&mut self, round: &mut Round, members: Voters) -> Voters {
        self.is_measured = false;
        round.widens_at = None;
        members.iter().filter(|member| round.asked.insert(*member)).collect()
    }

    /// Updates the preferences after a result. The `agreeing` members, whose answers made the result, move to the
    /// front. Chosen members that had no part in the result move to the end.
    pub(super) fn on_result(&mut self, now: Time, round: &Round, agreeing: Voters) {
        let taken = round.taken(now).min(LATENCY_MAX);
        if round.is_survey {
            let was_late = taken > self.timeout();
            self.latency = taken.max((self.latency + taken) / 2);
            // After one pause of the group, an inflated latency must not let a chosen member be that slow for hundreds
            // of rounds.
            self.is_measured = !was_late && self.latency <= taken * 2 + NEGLIGIBLE;
        }
        // A negligible survey changes no preference, or all callers would flock to the members that are a few
        // microseconds nearer.
        if !round.is_survey || taken > NEGLIGIBLE {
            let has_failed = |member| round.preferred.contains(member) && !agreeing.contains(member);
            self.order.sort_by_key(|member| (!agreeing.contains(*member), has_failed(*member)));
        }
    }
}

impl Round {
    pub(super) const fn taken(&self, now: Time) -> Duration {
        Duration::from_nanos(now.0.saturating_sub(self.began.0))
    }
}

/// After so many rounds all members are asked once, to find quicker ones and to measure the latency.
const NARROW_ROUNDS_MAX: u32 = 64;

/// The chosen members are late after this many times the measured latency, plus [`NEGLIGIBLE`].
const TIMEOUT_LATENCIES: u32 = 3;

/// The cap on a measured latency. A result that took longer has met an outage, and says nothing about the next result.
const LATENCY_MAX: Duration = Duration::from_secs(1);

/// A delay that any scheduler causes now and then.
const NEGLIGIBLE: Duration = Duration::from_millis(2);
