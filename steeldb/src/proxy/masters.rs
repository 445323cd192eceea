//! Which member runs the statements of a transaction, and what the proxy has seen of each. It does no I/O.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// No replica can confirm a conflict at a master. So a master is given up when this many transactions fail in a row,
/// for longer than the timeout, with no write committed between them.
const FAILURES_MAX: u32 = 20;

/// How long a member that has failed gets no transaction. It doubles with each time, to about 17 hours.
const SHUNNED_MIN: Duration = Duration::from_secs(60);
const DOUBLINGS_MAX: u32 = 10;
const FORGIVEN_AFTER: Duration = Duration::from_secs(24 * 3600);

const LATE_PAUSE: Duration = Duration::from_secs(10);

/// The members that run statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Masters {
    /// The master that the group has agreed on.
    One,
    /// For each transaction, the replica that has the fewest of this proxy.
    All,
}

#[derive(Default)]
pub struct Records {
    members: BTreeMap<u32, Record>,
    turns: u64,
}

#[derive(Default)]
struct Record {
    open: usize,
    last_turn: u64,
    /// The count of failures in a row, and when the first was.
    failures: Option<(u32, Instant)>,
    shunned_until: Option<Instant>,
    offences: u32,
    /// When it last left a check unanswered for long.
    late_at: Option<Instant>,
}

impl Records {
    /// The least busy of these that is not shunned, or else the group's master. `leave` must follow.
    pub fn enter(&mut self, candidates: impl Iterator<Item = u32>, master: u32, now: Instant) -> u32 {
        let rank = |member| {
            let record = self.members.entry(member).or_default();
            record.shunned_until.is_none_or(|until| until <= now).then_some((record.open, record.last_turn, member))
        };
        let member = candidates.filter_map(rank).min().map_or(master, |(.., member)| member);
        self.turns += 1;
        let record = self.members.entry(member).or_default();
        (record.open, record.last_turn) = (record.open + 1, self.turns);
        member
    }

    pub fn leave(&mut self, member: u32) {
        self.members.entry(member).and_modify(|record| record.open -= 1);
    }

    pub fn on_late(&mut self, member: u32, now: Instant) {
        self.members.entry(member).or_default().late_at = Some(now);
    }

    /// Whether checks should go to others first.
    pub fn is_doubted(&self, member: u32, now: Instant) -> bool {
        self.members.get(&member).is_some_and(|record| {
            record.shunned_until.is_some_and(|until| until > now)
                || record.late_at.is_some_and(|at| now - at < LATE_PAUSE)
        })
    }

    pub fn on_write(&mut self, member: u32) {
        self.members.entry(member).or_default().failures = None;
    }

    /// Counts a failure, and says whether they are too many.
    pub fn is_starving(&mut self, member: u32, timeout: Duration, now: Instant) -> bool {
        let failures = &mut self.members.entry(member).or_default().failures;
        failures.get_or_insert((0, now)).0 += 1;
        failures.take_if(|(count, since)| *count >= FAILURES_MAX && now - *since > timeout).is_some()
    }

    /// All transactions that meet one fault count as one offence. Restarts over the years do not add up.
    pub fn shun(&mut self, member: u32, now: Instant) {
        let record = self.members.entry(member).or_default();
        if record.shunned_until.is_some_and(|until| until + FORGIVEN_AFTER <= now) {
            record.offences = 0;
        }
        if record.shunned_until.is_none_or(|until| until <= now) {
            record.shunned_until = Some(now + SHUNNED_MIN * (1 << record.offences));
            record.offences = DOUBLINGS_MAX.min(record.offences + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_go_to_the_least_busy_member_that_is_not_shunned() {
        let (mut records, start) = (Records::default(), Instant::now());
        assert_eq!([(); 4].map(|()| records.enter(1..=3, 9, start)), [1, 2, 3, 1]);
        records.leave(3);
        assert_eq!(records.enter(1..=3, 9, start), 3);
        for (from, until) in [(0, 1), (1, 3), (3, 7)] {
            let (from, until) = (start + SHUNNED_MIN * from, start + SHUNNED_MIN * until);
            (0..2).for_each(|_| records.shun(2, from));
            assert_eq!(records.enter(2..=2, 9, until - Duration::from_secs(1)), 9);
            assert_eq!(records.enter(2..=2, 9, until), 2);
        }
        let later = start + 2 * FORGIVEN_AFTER;
        records.shun(2, later);
        assert_eq!(records.enter(2..=2, 9, later + SHUNNED_MIN), 2, "a day without an offence forgives the others");
    }

    #[test]
    fn a_write_at_one_master_does_not_excuse_another() {
        let (mut records, start, timeout) = (Records::default(), Instant::now(), Duration::from_secs(5));
        for _ in 0..FAILURES_MAX {
            assert!(!records.is_starving(1, timeout, start) && !records.is_starving(2, timeout, start));
        }
        records.on_write(1);
        assert_eq!([1, 2].map(|member| records.is_starving(member, timeout, start + 2 * timeout)), [false, true]);
    }
}
