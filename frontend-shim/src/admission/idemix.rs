//! Tells the operator that Idemix creators are refused.
//!
//! Fabric's orderer accepts them below capability V3_0, so this refusal is not the client's mistake. The answer to a
//! Deliver request has no text, so there the log is the only place that gives the reason.

use std::sync::LazyLock;

use fabric_channel::filters::Unsatisfied;
use replica_host::log::pace::LogPace;

/// Logs a warning if the refused client belongs to an Idemix MSP. Anybody can claim that, so the line is rate-limited.
pub(crate) fn warn_of(refusal: &Unsatisfied) {
    static PACE: LazyLock<LogPace> = LazyLock::new(LogPace::default);
    if let Some(msp) = refusal.idemix_msp()
        && let Some(held_back) = PACE.due()
    {
        tracing::warn!(msp, held_back, "refused a client: Idemix identities are not verified here, only X.509 ones");
    }
}
