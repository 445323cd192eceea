//! Logs the coming expiry of this node's certificates while it runs.
//!
//! Logger, levels and texts are those of Fabric's orderer, because alerts on logs match them.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::health::renewal::WatchedCertificate;

/// Logs when each certificate expires, then warns a week before, `threshold` before, and at its expiry. Never ends.
pub async fn watch(certificates: impl Fn() -> Vec<WatchedCertificate>, threshold: Duration) {
    let threshold_s = i64::try_from(threshold.as_secs()).unwrap_or(i64::MAX);
    // The time of the last check of each certificate. They are kept by name, because the list can grow: the TLS
    // authority's certificate becomes known only later.
    let mut checked = BTreeMap::new();
    loop {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        for WatchedCertificate { name, not_after_unix_s: end } in &certificates() {
            let (role, left_s) = (role_of(name), end.saturating_sub(now));
            let before = checked.insert(name.clone(), now);
            if before.is_none() && left_s >= 0 {
                tracing::info!("The {role} certificate will expire on {}", go_time(*end));
            }
            if let Some(text) = warning(before.map(|before| end.saturating_sub(before)), left_s, threshold_s) {
                tracing::warn!("The {role} certificate {text}");
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The warning to log, if a certificate's remaining lifetime has just fallen below a week, `threshold_s` or zero.
/// `left_s` seconds remain now, and `left_before_s` remained at the last check.
fn warning(left_before_s: Option<i64>, left_s: i64, threshold_s: i64) -> Option<String> {
    let has_passed = |mark_s| left_s < mark_s && left_before_s.is_none_or(|before| before >= mark_s);
    if has_passed(0) {
        return Some("has expired".to_owned());
    }
    if has_passed(WEEK_S) && left_before_s.is_some() {
        return Some("will expire within one week".to_owned());
    }
    let (days, hours) = (left_s / DAY_S, left_s % DAY_S / HOUR_S);
    (has_passed(WEEK_S) || has_passed(threshold_s)).then(|| format!("expires within {days} days and {hours} hours"))
}

/// The name by which Fabric's log lines call a certificate. Fabric does not watch the certificates of its HTTP
/// listeners, so those names are our own.
fn role_of(name: &str) -> String {
    match name {
        "signing" => "enrollment".to_owned(),
        "tls" => "server TLS".to_owned(),
        "cluster" => "client TLS".to_owned(),
        "tls_authority" => "TLS authority's".to_owned(),
        listener => format!("{listener} TLS"),
    }
}

/// A moment as Go prints it: `2036-01-02 03:04:05 +0000 UTC`.
fn go_time(unix_s: i64) -> String {
    prost_types::Timestamp { seconds: unix_s, nanos: 0 }.to_string().replace('T', " ").replace('Z', " +0000 UTC")
}

/// How often the expiry is checked. The wall clock is polled, because a timer would miss corrections of the clock and
/// the time that a machine is suspended.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const HOUR_S: i64 = 3_600;
const DAY_S: i64 = 24 * HOUR_S;
const WEEK_S: i64 = 7 * DAY_S;

#[cfg(test)]
mod tests {
    use super::*;

    /// The warnings of a node that starts `hours` before the expiry and checks hourly, with the hours then left.
    fn warnings(hours: i64, threshold_s: i64) -> Vec<(i64, String)> {
        let check = |left: i64| warning((left < hours).then_some((left + 1) * HOUR_S), left * HOUR_S, threshold_s);
        (-48..=hours).rev().filter_map(|left| Some((left, check(left)?))).collect()
    }

    fn said<const N: usize>(lines: [(i64, &str); N]) -> Vec<(i64, String)> {
        lines.map(|(left, text)| (left, text.to_owned())).into()
    }

    #[test]
    fn a_running_node_warns_once_a_week_before_and_once_at_the_expiry() {
        assert_eq!(warnings(1_000, WEEK_S), said([(167, "will expire within one week"), (-1, "has expired")]));
    }

    #[test]
    fn a_node_that_starts_late_says_how_much_is_left() {
        assert_eq!(warnings(50, WEEK_S), said([(50, "expires within 2 days and 2 hours"), (-1, "has expired")]));
        assert_eq!(warnings(-5, WEEK_S), said([(-5, "has expired")]));
    }

    #[test]
    fn another_threshold_adds_a_warning() {
        let (month, week) = ((719, "expires within 29 days and 23 hours"), (167, "will expire within one week"));
        assert_eq!(warnings(1_000, 30 * DAY_S), said([month, week, (-1, "has expired")]));
    }

    #[test]
    fn a_time_is_written_as_go_writes_it() {
        assert_eq!(go_time(2_082_855_845), "2036-01-02 03:04:05 +0000 UTC");
    }
}
