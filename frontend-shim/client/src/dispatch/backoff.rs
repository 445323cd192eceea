//! Exponential backoff for a dispatch shortcut, such as forwarding, that has failed.

use std::time::{Duration, Instant};

/// When a shortcut that has failed, such as forwarding envelopes to the leader, may be tried again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backoff {
    until: Option<Instant>,
    pause: Duration,
}

impl Backoff {
    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.until.is_none_or(|until| now >= until)
    }

    /// Begins a pause, unless one is running. The pause is twice as long as the previous one, if that ended recently.
    pub(super) fn on_failed(&mut self, now: Instant) {
        if !self.is_over(now) {
            return;
        }
        let is_recent = self.until.is_some_and(|until| now < until + FORGOTTEN_AFTER);
        self.pause = if is_recent { (self.pause * 2).min(PAUSE_MAX) } else { PAUSE_MIN };
        self.until = Some(now + self.pause);
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(32);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);
