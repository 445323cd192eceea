//! The wall clocks that number sessions. Those of two machines may be years apart.

use fastrand::Rng;
use mod_smart::limits::SESSION_LEAP_MAX;
use mod_smart::{SessionId, Time};

use super::queue::Place;

/// Each clock's reading at the start, in microseconds since 1970. Clocks that are not listed start at 0.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clocks(Vec<u64>);

impl Clocks {
    /// Half of the clocks are right, the others wrong by seconds or by decades. None is near the year in which session
    /// numbers run out, where every restart of a node would start the same session.
    pub fn draw(places: usize, random: &mut Rng) -> Self {
        let one = |random: &mut Rng| match random.u8(..8) {
            0..4 => TODAY_US,
            4 => TODAY_US - random.u64(..60_000_000),
            5 => TODAY_US + random.u64(..60_000_000),
            6 => random.u64(..TODAY_US),
            _ => random.u64(TODAY_US..SESSION_LEAP_MAX - YEAR_US),
        };
        Self((0..places).map(|_| one(random)).collect())
    }

    /// The number of a session that begins at this place now.
    pub fn session(&self, place: Place, now: Time) -> SessionId {
        let began = self.0.get(place).copied().unwrap_or_default();
        SessionId(began + now.0 / 1000)
    }
}

/// Some day in 2026.
pub(crate) const TODAY_US: u64 = 1_780_000_000_000_000;
const YEAR_US: u64 = 31_600_000_000_000;
