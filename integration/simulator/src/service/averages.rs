//! Checks that the seeds of a campaign did enough work, by the counts that are named here.

use crate::counts::Counts;

pub(super) const UNORDERED: &str = "unordered reads";
pub(super) const ORDERED: &str = "ordered reads";
pub(super) const WRITES: &str = "writes";
pub(super) const CHANGES: &str = "changes of the members";
pub(super) const BEGUN_AS_NEW: &str = "replicas that knew that they were new";

/// Checks that so many seeds did enough work for their histories to mean something.
pub(crate) fn check_averages(counts: &Counts, seeds: u64) -> Result<(), String> {
    let count = |what| counts.service.get(what).copied().unwrap_or_default();
    let least = [(UNORDERED, 50.0), (ORDERED, 5.0), (WRITES, 30.0), (CHANGES, 0.5), (BEGUN_AS_NEW, 1.5)];
    match least.into_iter().find(|(what, least)| (count(*what) as f64) < least * seeds as f64) {
        Some((what, _)) => Err(format!("only {} {what} in {seeds} seeds", count(what))),
        None => Ok(()),
    }
}
