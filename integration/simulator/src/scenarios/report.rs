//! The figures and the unmet expectations of a scenario.

use mod_smart::Regency;

use crate::counts::Timeline;
use crate::outcome::Outcome;

/// The result of a scenario.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Names and values, in the order they were found.
    pub figures: Vec<(String, String)>,
    /// The expectations that were not met.
    pub failures: Vec<String>,
}

impl Report {
    pub(super) fn figure(&mut self, name: &str, value: impl ToString) {
        self.figures.push((name.to_owned(), value.to_string()));
    }

    /// Fails if `holds` does not.
    pub(super) fn demand(&mut self, what: &str, holds: bool) {
        if !holds {
            self.failures.push(what.to_owned());
        }
    }

    /// Every run must hold every property.
    pub(super) fn demand_sound(&mut self, outcome: &Outcome) {
        if let Some(violation) = &outcome.violation {
            self.failures.push(format!("{}: {}", violation.property, violation.what));
        }
    }

    /// No correct replica ever asked for another leader.
    pub(super) fn demand_calm(&mut self, timeline: &Timeline, outcome: &Outcome) {
        self.figure("regency changes", outcome.counts.regency_changes);
        let asked = self.tell_asked(timeline);
        self.demand("no regency change", outcome.counts.regency_changes == 0 && asked == 0);
    }

    /// Reports the requests for another leader with their reasons. Returns their number.
    pub(super) fn tell_asked(&mut self, timeline: &Timeline) -> usize {
        let asked: Vec<_> = timeline.asked().collect();
        let mut regencies: Vec<Regency> = asked.iter().map(|(regency, ..)| *regency).collect();
        regencies.dedup();
        for regency in regencies.into_iter().take(TOLD_MAX) {
            let told = asked.iter().filter(|(of, ..)| *of == regency);
            let told = told.map(|(_, id, at, reason)| format!("{id} after {:.1} s ({reason})", at.as_secs_f64()));
            self.figure(&format!("asked for regency {regency}"), told.collect::<Vec<_>>().join(", "));
        }
        asked.len()
    }
}

const TOLD_MAX: usize = 20;
