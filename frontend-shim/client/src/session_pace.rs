//! Spaces out the sessions of a frontend.
//!
//! A new session begins at once, unless the last one has just begun. Every session costs a round of messages, which
//! would otherwise flood nodes that keep refusing.

use std::time::Instant;

use crate::limits::SESSIONS_APART;

/// Decides when a frontend may begin its next session, so that sessions are at least [`SESSIONS_APART`] apart.
#[derive(Debug, Default)]
pub struct SessionPace {
    begun: Option<Instant>,
    due: Option<Instant>,
}

impl SessionPace {
    /// Records that the session has ended. Repeated calls change nothing.
    pub fn on_ended(&mut self, now: Instant) {
        let earliest = self.begun.map_or(now, |begun| begun + SESSIONS_APART);
        self.due.get_or_insert(earliest);
    }

    /// When the next session begins, if the current one has ended.
    pub const fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Returns `true`, once, when the next session is due to begin.
    pub fn begins(&mut self, now: Instant) -> bool {
        let begins = self.due.is_some_and(|due| due <= now);
        if begins {
            (self.begun, self.due) = (Some(now), None);
        }
        begins
    }
}
