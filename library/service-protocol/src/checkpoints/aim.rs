//! Chooses the version of a copy, so that busy members open the same one.
//!
//! They must not have passed it when they are asked, and they wait only two seconds for it. A member that hangs makes
//! the last answers older than that, so the aim goes by their age and by how fast the versions rise.

use std::time::Duration;

use mod_smart::Time;

/// What the rounds of questions for a copy have shown.
#[derive(Debug, Default)]
pub struct Aim {
    first: Option<(Time, u64)>,
    last: Option<(Time, u64)>,
    rounds: usize,
}

impl Aim {
    /// Takes when enough members had offered a copy, and the version that enough had reached. `None` if too few have.
    pub fn on_round(&mut self, reached: Option<(Time, u64)>) {
        (self.first, self.last) = (reached.and(self.first).or(reached), reached);
        self.rounds += 1;
    }

    /// The version to ask for now. With 0, each member copies its present one.
    #[must_use]
    pub fn version(&self, now: Time) -> u64 {
        let Some(((first_at, first), (last_at, last))) = self.first.zip(self.last) else { return 0 };
        let (rise, ahead) = (last.saturating_sub(first), now.after(LEADS[self.rounds % 2]).0.saturating_sub(last_at.0));
        let span = last_at.0.saturating_sub(first_at.0);
        let lead = (u128::from(rise) * u128::from(ahead)).checked_div(u128::from(span)).unwrap_or(GUESSED_LEAD);
        u64::try_from(u128::from(last) + lead + 1).unwrap_or(u64::MAX)
    }
}

/// Half of the time for which a member waits, and in every other round most of it: one source may trail another.
const LEADS: [Duration; 2] = [Duration::from_secs(1), Duration::from_millis(1750)];

/// In versions, until their speed is known.
const GUESSED_LEAD: u128 = 32;
