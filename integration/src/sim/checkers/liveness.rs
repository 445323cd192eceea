//! After the faults end, all correct participants reach the same state in bounded time, with every request ordered.

use super::{Checker, Observation, Scene};

pub(super) struct Liveness;

impl Checker for Liveness {
    fn name(&self) -> &'static str {
        "liveness"
    }

    fn observe(&mut self, _: &Scene<'_>, seen: &Observation<'_>) -> Result<(), String> {
        match seen {
            Observation::Ended(unsettled) if !unsettled.is_empty() => Err(unsettled.join("; ")),
            _ => Ok(()),
        }
    }
}
