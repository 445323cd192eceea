//! How much of its decision log a simulated replica serves to another.

use std::time::Duration;

use replica_host::replica::decision_budget::DecisionBudget;

/// How much of its decision log a replica gives to another in each fetch interval.
pub(crate) const fn decision_budget(interval: Duration) -> DecisionBudget {
    DecisionBudget {
        interval,
        interval_bytes_max: DECISIONS_SERVED_BYTES,
        message_bytes_max: DECISIONS_BYTES,
        message_decisions_max: DECISIONS_MAX,
    }
}

/// Small, so that catch-up takes more than one request.
const DECISIONS_MAX: usize = 6;

const DECISIONS_BYTES: usize = 16 << 10;

/// Bytes of them that a replica is given in a fetch interval, unless a single decision has more. Small, so that worlds
/// reach it.
pub const DECISIONS_SERVED_BYTES: usize = 2 * DECISIONS_BYTES;
