//! The client ids that each member has used in the current rate-limit period.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::pending::Lane;
use crate::id::{Client, Time};
use crate::quorum::View;

/// The client ids under which each member has brought requests in the current rate-limit period.
#[derive(Debug, Default)]
pub(crate) struct Shares {
    /// The ids of this replica's own clients whose requests it has announced as overdue in this period.
    pub(crate) offered: Names,
    /// The client ids under which this replica has announced other members' or fetched requests as overdue, for each
    /// queue of the pool.
    pub(crate) passed_on: BTreeMap<Lane, Names>,
    /// The client ids under which this replica, as leader, has proposed other members' or fetched requests, for each
    /// queue of the pool.
    pub(crate) proposed: BTreeMap<Lane, Names>,
    /// The client ids in the leader's batches whose requests no client submitted to this replica. The leader may have
    /// made them up.
    pub(crate) ordered: Names,
    /// If the leader has ordered requests under too many client ids that it may have made up: until when it is blamed
    /// for client sessions that end.
    pub(crate) blamed_until: Time,
}

/// The client ids that were used in the current rate-limit period.
#[derive(Debug, Default)]
pub(crate) struct Names {
    until: Time,
    used: BTreeSet<Client>,
}

impl Shares {
    pub(crate) fn entered(&mut self) {
        (self.ordered, self.blamed_until) = (Names::default(), Time(0));
    }

    /// Whether to replace the leader if a client's session is evicted now, because the leader has lately ordered
    /// requests under too many unknown client ids. Those ids prove nothing by themselves, because their clients may not
    /// have reached this replica yet.
    pub(crate) fn blames_leader(&self, now: Time) -> bool {
        now < self.blamed_until
    }
}

impl Names {
    /// Counts the client id `name` as used in this period. Returns `false` if that would make more than `most` ids.
    pub(crate) fn take(&mut self, name: Client, most: usize, now: Time, view: &View) -> bool {
        if now >= self.until {
            *self = Self { until: now.after(period(view)), used: BTreeSet::new() };
        }
        self.used.contains(&name) || self.used.len() < most && self.used.insert(name)
    }
}

/// The period over which the limits on client ids apply. It is longer in a group that tolerates more faulty members.
pub(crate) fn period(view: &View) -> Duration {
    Duration::from_secs(view.f() as u64)
}
