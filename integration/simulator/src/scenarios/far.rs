//! A group between continents for which nobody has set anything: it keeps its leader, and its batches grow.

use std::time::Duration;

use mod_smart::{Limits, View};

use super::place::{MINUTE, SECOND, live, saturated};
use super::report::Report;
use crate::network::Delays;
use crate::plan::{GROUP, Host, Plan};

pub fn unconfigured(report: &mut Report) -> anyhow::Result<()> {
    let (measured, unmeasured) = (live(far(Some(2 * ONE_WAY))?)?, live(far(None)?)?);
    report.demand_sound(&measured);
    report.demand_sound(&unmeasured);
    let Some((timeline, without)) = measured.timeline.as_ref().zip(unmeasured.timeline.as_ref()) else {
        anyhow::bail!("the course was not recorded")
    };
    report.demand_calm(timeline, &measured);
    let (rate, rate_without) = (timeline.rate(10 * SECOND, LIFE), without.rate(10 * SECOND, LIFE));
    report.figure("delivered", format!("{rate:.1} requests/s"));
    let changes = unmeasured.counts.regency_changes;
    report.figure("without round trips", format!("{rate_without:.1} requests/s, {changes} regency changes"));
    report.demand("the round trips are what keeps the leader", changes > 0);
    report.demand("they give four times the throughput", rate >= 4.0 * rate_without);
    Ok(())
}

/// The bytes of a batch are its limit.
fn far(round_trip: Option<Duration>) -> anyhow::Result<Plan> {
    let plan = saturated(View::flat(GROUP, 4)?, LIFE);
    Ok(Plan {
        limits: Limits { batch_requests_max: 400, batch_bytes_max: BATCH_BYTES, ..plan.limits.clone() },
        delays: Delays { min: ONE_WAY, spread: Duration::from_millis(5), stragglers: 0 },
        host: Host { round_trip, ..Host::PROMPT },
        request_every: Duration::from_millis(10),
        ..plan
    })
}

const ONE_WAY: Duration = Duration::from_millis(100);
const LIFE: Duration = MINUTE;

/// A little more than one request.
const BATCH_BYTES: usize = 1_000;
