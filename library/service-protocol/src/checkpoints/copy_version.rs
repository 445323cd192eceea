//! Chooses which version of a service's on-disk storage a lagging member asks the others to copy, so that busy members
//! all copy the same version.
//!
//! The members must not have passed that version when they are asked, and they wait only two seconds to reach it. A
//! member that hangs makes the last answers older than that. So the choice extrapolates from the age of the answers and
//! from how fast the versions rise.

use std::time::Duration;

use mod_smart::Time;

/// Estimates which storage version to request a copy of, from the versions that earlier rounds of requests reported.
#[derive(Debug, Default)]
pub struct CopyVersionEstimate {
    first: Option<(Time, u64)>,
    last: Option<(Time, u64)>,
    rounds: usize,
}

impl CopyVersionEstimate {
    /// Records one round of asking all members for a copy of their storage. `reached` is the time at which enough
    /// members had offered a copy, and the storage version that enough of them had reached. It is `None` if too few
    /// offered a copy.
    pub fn on_round(&mut self, reached: Option<(Time, u64)>) {
        (self.first, self.last) = (reached.and(self.first).or(reached), reached);
        self.rounds += 1;
    }

    /// The storage version to ask for now. With 0, each member copies its present version.
    #[must_use]
    pub fn version(&self, now: Time) -> u64 {
        let Some(((first_at, first), (last_at, last))) = self.first.zip(self.last) else { return 0 };
        let (rise, ahead) = (last.saturating_sub(first), now.after(LEADS[self.rounds % 2]).0.saturating_sub(last_at.0));
        let span = last_at.0.saturating_sub(first_at.0);
        let lead = (u128::from(rise) * u128::from(ahead)).checked_div(u128::from(span)).unwrap_or(GUESSED_LEAD);
        u64::try_from(u128::from(last) + lead + 1).unwrap_or(u64::MAX)
    }
}

/// How far into the future the storage version is extrapolated, in alternating rounds. A member waits two seconds to
/// reach a requested version. One round uses half of that time, and the next uses most of it, because one member may
/// trail another.
const LEADS: [Duration; 2] = [Duration::from_secs(1), Duration::from_millis(1750)];

/// How many storage versions beyond the last reported one are requested, until the speed at which versions rise is
/// known.
const GUESSED_LEAD: u128 = 32;
