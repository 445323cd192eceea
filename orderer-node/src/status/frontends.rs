//! The counters of all frontends that this process has had, for the metrics.
//!
//! Frontends come and go with their groups. A sum that falls is taken for a restart, and a count that moves to another
//! label for an increase. So the sums keep what ended frontends have counted, and each frontend keeps its number.

use std::collections::BTreeMap;

use frontend_shim::links::counters::FrontendCounters;
use mod_smart::FrontendId;

/// The last counters of each running frontend, and the sums of those that have ended.
#[derive(Clone, Debug, Default)]
pub struct FrontendHistory {
    numbers: BTreeMap<FrontendId, usize>,
    /// The running frontends, indexed by the number in their metric label. A new frontend takes the lowest free number,
    /// which bounds the labels.
    running: Vec<Option<FrontendCounters>>,
    /// The sums of the frontends that have ended.
    ended: FrontendCounters,
}

impl FrontendHistory {
    /// Notes all frontends that run now. One that is missing has ended for good.
    pub fn note(&mut self, present: Vec<(FrontendId, FrontendCounters)>) {
        for (id, number) in std::mem::take(&mut self.numbers) {
            if present.iter().any(|(other, _)| *other == id) {
                self.numbers.insert(id, number);
            } else if let Some(last) = self.running[number].take() {
                self.add_ended(&last);
            }
        }
        for (id, counters) in present {
            let free = self.running.iter().position(Option::is_none).unwrap_or(self.running.len());
            let number = *self.numbers.entry(id).or_insert(free);
            if number == self.running.len() {
                self.running.push(None);
            }
            self.running[number] = Some(FrontendCounters { channels: Vec::new(), ..counters });
        }
    }

    /// The frontends that run, each with its number.
    pub(crate) fn running(&self) -> impl Iterator<Item = (usize, &FrontendCounters)> {
        self.running.iter().enumerate().filter_map(|(number, counters)| Some((number, counters.as_ref()?)))
    }

    /// The sum of one counter over all frontends, including those that have ended.
    pub(crate) fn total(&self, figure: fn(&FrontendCounters) -> u64) -> u64 {
        self.running.iter().flatten().chain([&self.ended]).map(figure).sum()
    }

    /// Adds an ended frontend's counters to the sums. Every field is named here, so that a new counter cannot be
    /// forgotten.
    fn add_ended(&mut self, last: &FrontendCounters) {
        let FrontendCounters {
            requests_in_flight: _,
            submitted_bytes: _,
            envelopes_held,
            envelopes_overloaded,
            envelopes_timed_out,
            envelopes_shared,
            envelopes_forwarded,
            envelopes_overdue,
            envelopes_restored,
            requests_sent,
            requests_resent,
            nodes: _,
            channels: _,
        } = last;
        self.ended.envelopes_held += envelopes_held;
        self.ended.envelopes_overloaded += envelopes_overloaded;
        self.ended.envelopes_timed_out += envelopes_timed_out;
        self.ended.envelopes_shared += envelopes_shared;
        self.ended.envelopes_forwarded += envelopes_forwarded;
        self.ended.envelopes_overdue += envelopes_overdue;
        self.ended.envelopes_restored += envelopes_restored;
        self.ended.requests_sent += requests_sent;
        self.ended.requests_resent += requests_resent;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Notes frontends that have each refused as many envelopes as their names say. Returns what the metrics get.
    fn note(history: &mut FrontendHistory, names: &[u8]) -> FrontendHistory {
        let frontend = |name: &u8| {
            let envelopes_overloaded = u64::from(*name);
            let counters = FrontendCounters { envelopes_overloaded, submitted_bytes: 1, ..FrontendCounters::default() };
            (FrontendId([*name; 32]), counters)
        };
        history.note(names.iter().map(frontend).collect());
        history.clone()
    }

    #[test]
    fn a_frontend_keeps_its_number_while_others_come_and_go() {
        let mut history = FrontendHistory::default();
        let mut numbers = |names: &[u8]| -> Vec<(usize, u64)> {
            note(&mut history, names).running().map(|(number, it)| (number, it.envelopes_overloaded)).collect()
        };
        assert_eq!(numbers(&[5]), [(0, 5)]);
        assert_eq!(numbers(&[3, 5]), [(0, 5), (1, 3)]);
        assert_eq!(numbers(&[3]), [(1, 3)]);
        assert_eq!(numbers(&[3, 7]), [(0, 7), (1, 3)]);
    }

    #[test]
    fn a_frontend_that_has_ended_stays_in_the_counters_once_and_leaves_the_gauges() {
        let mut history = FrontendHistory::default();
        let mut totals = |names: &[u8]| {
            let seen = note(&mut history, names);
            (seen.total(|it| it.envelopes_overloaded), seen.total(|it| it.submitted_bytes))
        };
        assert_eq!([totals(&[3, 5]), totals(&[3]), totals(&[3]), totals(&[7])], [(8, 2), (8, 1), (8, 1), (15, 1)]);
    }
}
