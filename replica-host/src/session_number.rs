//! Numbers of a client's sessions.
//! Frontends use these numbers, and so do nodes as clients of their own.
//!
//! A session is numbered by its start time, so that its number is above those of every earlier run. Nodes forget
//! clients that are silent for long, and then accept no number at or below those clients' numbers, nor one far ahead.
//! So a client whose session has ended needs more than a clock: nodes tell it the lowest number that it may use.

use std::time::SystemTime;

use mod_smart::SessionId;
use mod_smart::limits::SESSION_LEAP_MAX;

/// The message for a client that can never begin another session in its group. Nodes of release 0.1.0 accepted any
/// session number, and one at the end of the range leaves no higher one.
pub const NO_SESSION_LEFT: &str = "no session number is left in this ordering group";

/// A number for a session that begins now: the microseconds since 1970, capped in case the clock is wrong.
#[must_use]
pub fn session_of_now() -> SessionId {
    session_at(SystemTime::now())
}

fn session_at(time: SystemTime) -> SessionId {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    SessionId(u64::try_from(since.as_micros()).unwrap_or(u64::MAX).min(SESSION_LEAP_MAX))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn no_clock_gives_a_number_that_nodes_refuse_for_lying_ahead() {
        let after = |seconds| session_at(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds));
        assert_eq!(after(1_700_000_000), SessionId(1_700_000_000_000_000));
        assert_eq!(after(1 << 40), SessionId(SESSION_LEAP_MAX));
        assert_eq!(session_at(SystemTime::UNIX_EPOCH - Duration::from_secs(1)), SessionId(0));
    }
}
