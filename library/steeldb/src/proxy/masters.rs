//! Chooses the member that runs a transaction's statements, from the failures that the proxy has seen. Does no I/O.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How many transactions must fail in a row at a master (the replica that runs statements) before the proxy gives it
/// up. The failures must also span more than the proxy's timeout, with no write committed between them. Counting is
/// needed because no other replica can confirm a conflict.
const FAILURES_MAX: u32 = 20;

/// A streak of refusals must last this many times the proxy's timeout before the proxy gives up the master, the replica
/// that runs its statements. A refusal is a timeout, a busy lock, a lack of memory or a size limit. No other replica
/// can confirm one, but applications cause them all the time. By default, this is as long as one application takes to
/// fail `FAILURES_MAX` times by waiting for a lock.
const REFUSING_TIMEOUTS: u32 = 40;

/// How long a member that has failed gets no transaction. The time doubles with each further failure, up to about 17
/// hours.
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
    conflicts: Streak,
    refusals: Streak,
    shunned_until: Option<Instant>,
    offences: u32,
    /// When the member was last late in confirming a transaction's answers.
    late_at: Option<Instant>,
}

/// The count of failures in a row, and when the first and the last were.
#[derive(Default)]
struct Streak(Option<(u32, Instant, Instant)>);

impl Streak {
    fn add(&mut self, now: Instant) {
        let (count, _, last) = self.0.get_or_insert((0, now, now));
        (*count, *last) = (count.saturating_add(1), now);
    }

    /// Ends the streak and returns `true` if it has [`FAILURES_MAX`] failures that span more than `time`.
    fn trips(&mut self, time: Duration) -> bool {
        self.0.take_if(|(count, first, last)| *count >= FAILURES_MAX && *last - *first > time).is_some()
    }
}

impl Records {
    /// Assigns a transaction to the least busy candidate that is not excluded for a recent failure, or else to the
    /// group's `master`. The caller must call `leave` afterwards.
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

    /// Whether other members should be asked first to confirm a transaction, because this member has recently failed or
    /// been late.
    pub fn is_asked_last(&self, member: u32, now: Instant) -> bool {
        self.members.get(&member).is_some_and(|record| {
            record.shunned_until.is_some_and(|until| until > now)
                || record.late_at.is_some_and(|at| now - at < LATE_PAUSE)
        })
    }

    pub fn on_write(&mut self, member: u32) {
        let record = self.members.entry(member).or_default();
        (record.conflicts, record.refusals) = (Streak::default(), Streak::default());
    }

    /// Counts a transaction that failed with a conflict at `member`. Returns whether so many have failed in a row, for
    /// so long, that the member should be replaced as master.
    pub fn is_starving(&mut self, member: u32, timeout: Duration, now: Instant) -> bool {
        let conflicts = &mut self.members.entry(member).or_default().conflicts;
        conflicts.add(now);
        conflicts.trips(timeout)
    }

    /// Counts a failure other than a conflict that only this member reports, such as a timeout. A long pause ends the
    /// streak of failures, so that rare failures do not add up at a proxy that only reads.
    pub fn on_refusal(&mut self, member: u32, timeout: Duration, now: Instant) {
        let refusals = &mut self.members.entry(member).or_default().refusals;
        refusals.0.take_if(|(_, _, last)| now - *last > timeout.saturating_mul(REFUSING_TIMEOUTS));
        refusals.add(now);
    }

    /// Whether the member has failed statements with timeouts, busy locks or the like for so long that it should be
    /// replaced as master. Called when a transaction has just been assigned to it. If another transaction is open, it
    /// may hold the lock that caused the failures, and would lose that lock with a change of master. The streak must
    /// then also outlast `age_max`, the time that a transaction may take.
    pub fn is_refusing(&mut self, member: u32, timeout: Duration, age_max: Duration) -> bool {
        let (record, time) = (self.members.entry(member).or_default(), timeout.saturating_mul(REFUSING_TIMEOUTS));
        record.refusals.trips(if record.open > 1 { time.max(age_max) } else { time })
    }

    /// Gives `member` no transactions for a while. The time doubles with each fault, and all transactions that meet the
    /// same fault count once. The count is reset after a day without a fault, so that restarts over the years do not
    /// add up.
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
    fn refusals_take_long_to_replace_a_master_and_spare_the_holder_of_a_lock() {
        let (mut records, start) = (Records::default(), Instant::now());
        let (timeout, age_max) = (Duration::from_secs(5), Duration::from_secs(3600));
        let is_refusing_after = |records: &mut Records, count: u64, pause_s: u64| {
            records.on_write(1);
            (0..count).for_each(|turn| records.on_refusal(1, timeout, start + Duration::from_secs(turn * pause_s)));
            records.is_refusing(1, timeout, age_max)
        };
        records.enter(1..=1, 1, start);
        assert!(!is_refusing_after(&mut records, 100, 2), "a burst");
        assert!(!records.is_starving(1, timeout, start + age_max), "they are no conflicts");
        assert!(!is_refusing_after(&mut records, 100, 201), "now and then");
        assert!(!is_refusing_after(&mut records, 19, 100), "too few");
        assert!(is_refusing_after(&mut records, 21, 11));

        records.enter(1..=1, 1, start);
        assert_eq!([37, 38].map(|count| is_refusing_after(&mut records, count, 100)), [false, true]);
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
