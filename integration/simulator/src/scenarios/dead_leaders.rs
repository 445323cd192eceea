//! Measures the pause when the leader and its successors die at the same time.

use std::time::Duration;

use mod_smart::{Regency, ReplicaId, View};

use super::place::{live, saturated};
use super::report::Report;
use crate::actors::{Make, mute};
use crate::plan::{GROUP, Plan};

pub fn in_a_row(report: &mut Report) -> anyhow::Result<()> {
    for (n, dead) in [(7, 1), (7, 2), (10, 3)] {
        let make: Make = |_| mute::since(DEATH);
        let liars = (0..dead).map(|id| (ReplicaId(id), make)).collect();
        let plan = Plan { liars, interval: Some(STEP), ..saturated(View::flat(GROUP, n)?, LIVES) };
        let outcome = live(plan)?;
        report.demand_sound(&outcome);
        let Some(timeline) = &outcome.timeline else { anyhow::bail!("the course was not recorded") };
        let (Some(first), Some(last)) = (timeline.entered(Regency(1)), timeline.entered(Regency(dead.into()))) else {
            report.demand("the dead leaders were replaced", false);
            continue;
        };
        let timeout = first.saturating_sub(DEATH);
        let mut steps = (0..).map(|steps| last + STEP * steps).take_while(|at| *at < LIVES);
        let resumed = steps.find(|at| timeline.rate(*at, *at + STEP) > 0.0).unwrap_or(LIVES);
        let figure = format!(
            "first change after {:.2} s, last after {:.2} s, delivery after {:.2} s",
            timeout.as_secs_f64(),
            last.saturating_sub(DEATH).as_secs_f64(),
            resumed.saturating_sub(DEATH).as_secs_f64()
        );
        report.figure(&format!("{dead} dead of {n}"), figure);
        report.demand("the leaders after the first cost no second timeout", last - first < timeout / 2);
        report.demand("the first living leader stays", timeline.entered(Regency(u64::from(dead) + 1)).is_none());
    }
    Ok(())
}

const DEATH: Duration = Duration::from_secs(3);
const LIVES: Duration = Duration::from_secs(7);

/// The resolution of the time of a delivery.
const STEP: Duration = Duration::from_millis(10);
