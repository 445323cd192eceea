//! When a frontend whose session has ended begins the next one: at once, unless it has just done so. Every session costs a round of
//! messages, and nodes that refuse one would hear of nothing else.

use std::time::Instant;

use crate::limits::SESSIONS_APART;

/// When the next session begins.
#[derive(Debug, Default)]
pub struct SessionPace {
    begun: Option<Instant>,
    due: Option<Instant>,
}

impl SessionPace {
    /// The session has ended. Say it as often as you hear it.
    pub fn on_ended(&mut self, now: Instant) {
        let earliest = self.begun.map_or(now, |begun| begun + SESSIONS_APART);
        self.due.get_or_insert(earliest);
    }

    /// When the next one begins, if the last has ended.
    pub const fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Does it begin now? Said once.
    pub fn begins(&mut self, now: Instant) -> bool {
        let begins = self.due.is_some_and(|due| due <= now);
        if begins {
            (self.begun, self.due) = (Some(now), None);
        }
        begins
    }
}
