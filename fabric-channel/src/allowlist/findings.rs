//! The list of the parts of a configuration that the allowlist refuses.

use super::flaw::{Flaw, Unlisted};

/// Collects the parts of one configuration that are not on the allowlist.
pub(super) struct Findings {
    is_wanted: fn(&Flaw) -> bool,
    found: Vec<Unlisted>,
}

impl Findings {
    /// An empty list, which takes only the flaws for which `is_wanted` holds.
    pub(super) const fn new(is_wanted: fn(&Flaw) -> bool) -> Self {
        Self { is_wanted, found: Vec::new() }
    }

    /// Records the flaw in `verdict`, if there is one, it is wanted, and the list is not full.
    pub(super) fn note(&mut self, place: impl FnOnce() -> String, verdict: Result<(), Flaw>) {
        if let Err(flaw) = verdict
            && (self.is_wanted)(&flaw)
            && self.found.len() < FINDINGS_MAX
        {
            self.found.push(Unlisted { place: place(), flaw });
        }
    }

    pub(super) fn into_list(self) -> Vec<Unlisted> {
        self.found
    }
}

const FINDINGS_MAX: usize = 16;
