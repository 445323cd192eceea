//! Chooses the members that answer an operation: as few as its result needs.
//!
//! The choice only saves work. If the chosen members are late or disagree, the others are asked too, and the result
//! needs the same number of equal answers either way.

use std::time::Duration;

use mod_smart::{ReplicaId, Time, View, Voters};

use crate::identity::Caller;

/// Chooses which members a client asks for results, preferring those that have answered quickly. Ordered operations and
/// queries each have their own instance.
pub(super) struct Responders {
    /// The members, most preferred first. Different callers begin with different members, so that all share the work.
    order: Vec<ReplicaId>,
    /// How long a result takes when all members are asked. Operations for which only some members are asked do not
    /// count, or a slow member would set its own timeout.
    latency: Duration,
    /// Whether the last measurement confirmed `latency`, and the chosen members have not been late since. While this is
    /// false, every operation asks all members.
    is_measured: bool,
    /// How many operations in a row have asked only some of the members.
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
    /// Whether all serving members were asked from the beginning of the operation.
    asks_all: bool,
}

impl Responders {
    pub(super) fn new(view: &View, caller: Caller) -> Self {
        let mut order: Vec<ReplicaId> = view.replicas().collect();
        order.rotate_left(usize::from(u16::from_le_bytes([caller.0[0], caller.0[1]])) % view.n());
        Self { order, latency: Duration::ZERO, is_measured: false, narrow_rounds: 0 }
    }

    /// Chooses which of the `serving` members to ask for the result of one operation.
    pub(super) fn begin(&mut self, now: Time, serving: Voters, is_enough: impl Fn(Voters) -> bool) -> Round {
        let mut preferred = Voters::NONE;
        for member in self.order.iter().filter(|member| serving.contains(**member)) {
            if !is_enough(preferred) {
                preferred.insert(*member);
            }
        }
        let asks_all = !self.is_measured || self.narrow_rounds >= NARROW_ROUNDS_MAX || preferred == serving;
        self.narrow_rounds = if asks_all { 0 } else { self.narrow_rounds + 1 };
        let (asked, widens_at) = if asks_all { (serving, None) } else { (preferred, Some(now.after(self.timeout()))) };
        Round { began: now, asked, widens_at, preferred, asks_all }
    }

    /// How long the chosen members may take before the others are asked too.
    pub(super) fn timeout(&self) -> Duration {
        self.latency * TIMEOUT_LATENCIES + NEGLIGIBLE
    }

    /// Adds `members` to those asked for one operation's result, and returns the ones that had not been asked. Later
    /// operations ask all members, until the latency has been measured again.
    pub(super) fn widen(&mut self, round: &mut Round, members: Voters) -> Voters {
        self.is_measured = false;
        round.widens_at = None;
        members.iter().filter(|member| round.asked.insert(*member)).collect()
    }

    /// Updates the preferences after a result. The `agreeing` members, whose answers made the result, move to the
    /// front. Chosen members that had no part in the result move to the end.
    pub(super) fn on_result(&mut self, now: Time, round: &Round, agreeing: Voters) {
        let taken = round.taken(now).min(LATENCY_MAX);
        if round.asks_all {
            let was_late = taken > self.timeout();
            self.latency = taken.max((self.latency + taken) / 2);
            // Trust the measured latency only if it is close to this result's. Otherwise one pause of the group would
            // inflate it, and let a chosen member be that slow for hundreds of operations.
            self.is_measured = !was_late && self.latency <= taken * 2 + NEGLIGIBLE;
        }
        // Keep the order of preference if all members were asked and the result came almost at once. Otherwise all
        // clients would pick the same members, which are only a few microseconds nearer.
        if !round.asks_all || taken > NEGLIGIBLE {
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

/// After this many operations that asked only some members, all members are asked once, to find quicker ones and to
/// measure the latency.
const NARROW_ROUNDS_MAX: u32 = 64;

/// The members that were asked for a result count as late after this many times the measured latency, plus
/// [`NEGLIGIBLE`].
const TIMEOUT_LATENCIES: u32 = 3;

/// The cap on a measured latency. A result that took longer has met an outage, and says nothing about the next result.
const LATENCY_MAX: Duration = Duration::from_secs(1);

/// A delay that any scheduler causes now and then.
const NEGLIGIBLE: Duration = Duration::from_millis(2);
