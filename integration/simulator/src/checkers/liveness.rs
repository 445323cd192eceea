//! After the faults end, the run settles in bounded time.
//!
//! All correct participants then have the same state, in which every request is ordered.

use super::checker::{Checker, Observation, Scene};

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
