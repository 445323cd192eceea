//! The session-level advisory locks of connections. They are replicated state, because they must outlast every
//! transaction, change of the schema and change of the replica that runs statements. Does no I/O.

use std::collections::{BTreeMap, HashSet};

use prost::Message;

use super::register::Owner;
use crate::limits::{ADVISORY_LOCKS_MAX, ADVISORY_LOCKS_PER_CONNECTION_MAX, GRACE_MS, LEASE_MS};
use crate::protocol::{AdvisoryLock, LockRefusal};

#[derive(Clone, PartialEq, Message)]
pub struct Holders {
    #[prost(btree_map = "uint64, message", tag = "1")]
    by_number: BTreeMap<u64, Holder>,
}

/// A connection that holds at least one lock.
#[derive(Clone, PartialEq, Message)]
struct Holder {
    #[prost(message, required, tag = "1")]
    owner: Owner,
    #[prost(message, repeated, tag = "2")]
    locks: Vec<AdvisoryLock>,
    /// When the connection's lease on its locks ends. Once the lease has run out, when the grace period after it ends.
    #[prost(uint64, tag = "3")]
    until_ms: u64,
    #[prost(bool, tag = "4")]
    is_overdue: bool,
}

impl Holders {
    /// Renews the lease on the advisory locks held under `number`. Returns `false` if `owner` holds no locks under that
    /// number.
    pub fn renew(&mut self, number: u64, owner: &Owner, now_ms: u64) -> bool {
        let Some(holder) = self.by_number.get_mut(&number).filter(|holder| holder.owner == *owner) else {
            return false;
        };
        (holder.until_ms, holder.is_overdue) = (now_ms + LEASE_MS, false);
        true
    }

    pub fn release(&mut self, number: u64, owner: &Owner) {
        if self.by_number.get(&number).is_some_and(|holder| holder.owner == *owner) {
            self.by_number.remove(&number);
        }
    }

    /// Starts the grace period of the connections whose lease on their advisory locks is over, and removes those whose
    /// grace period is over. A long commit holds up renewals too, and may well be the holder's own migration. So the
    /// grace period begins only when operations are executed again.
    pub fn expire(&mut self, now_ms: u64) {
        self.by_number.retain(|_, holder| now_ms <= holder.until_ms || !holder.is_overdue);
        for holder in self.by_number.values_mut().filter(|holder| now_ms > holder.until_ms) {
            (holder.until_ms, holder.is_overdue) = (now_ms + GRACE_MS, true);
        }
    }

    /// Gives the connection with the holder number `number` exactly `locks`, or changes nothing and returns the
    /// refusal. `number` must be new or belong to `owner`.
    pub fn set(&mut self, number: u64, owner: Owner, locks: Vec<AdvisoryLock>, now_ms: u64) -> Result<(), LockRefusal> {
        let others = || self.by_number.iter().filter(|(other, _)| **other != number).map(|(_, holder)| holder);
        let taken: usize = others().map(|holder| holder.locks.len()).sum();
        if locks.len() > ADVISORY_LOCKS_PER_CONNECTION_MAX || taken + locks.len() > ADVISORY_LOCKS_MAX {
            return Err(LockRefusal::TooMany);
        }
        let wanted: HashSet<AdvisoryLock> = locks.iter().copied().collect();
        let is_in_the_way = |lock: &AdvisoryLock| {
            wanted.contains(&AdvisoryLock { is_shared: false, ..*lock })
                || (!lock.is_shared && wanted.contains(&AdvisoryLock { is_shared: true, ..*lock }))
        };
        let rivals: Vec<&Holder> = others().filter(|holder| holder.locks.iter().any(is_in_the_way)).collect();
        if !rivals.is_empty() {
            return Err(if rivals.iter().all(|it| it.is_overdue) { LockRefusal::Expiring } else { LockRefusal::Held });
        }
        if locks.is_empty() {
            self.by_number.remove(&number);
        } else {
            self.by_number.insert(number, Holder { owner, locks, until_ms: now_ms + LEASE_MS, is_overdue: false });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use replicated_service::testing::Circumstances;

    use super::*;
    use crate::replica::register::owner;

    const LOCK: AdvisoryLock = AdvisoryLock { key: 7, is_pair: false, is_shared: false };
    const SHARED: AdvisoryLock = AdvisoryLock { is_shared: true, ..LOCK };

    fn take(holders: &mut Holders, number: u64, locks: &[AdvisoryLock]) -> Result<(), LockRefusal> {
        holders.set(number, Owner::default(), locks.to_vec(), 0)
    }

    #[test]
    fn only_shared_locks_of_one_key_go_together() {
        for (first, second, go_together) in [
            (LOCK, LOCK, false),
            (LOCK, SHARED, false),
            (SHARED, LOCK, false),
            (SHARED, SHARED, true),
            (LOCK, AdvisoryLock { key: 8, ..LOCK }, true),
            (LOCK, AdvisoryLock { is_pair: true, ..LOCK }, true),
        ] {
            let mut holders = Holders::default();
            assert_eq!(take(&mut holders, 1, &[first]), Ok(()));
            assert_eq!(take(&mut holders, 2, &[second]).is_ok(), go_together, "{first:?} {second:?}");
        }
    }

    #[test]
    fn a_pause_of_the_group_costs_no_lock_and_a_silent_proxy_does() {
        let mut holders = Holders::default();
        assert_eq!(take(&mut holders, 1, &[LOCK]), Ok(()));
        holders.expire(10 * LEASE_MS);
        assert!(holders.renew(1, &Owner::default(), 10 * LEASE_MS + GRACE_MS));
        assert_eq!(take(&mut holders, 2, &[LOCK]), Err(LockRefusal::Held));
        holders.expire(20 * LEASE_MS);
        assert_eq!(take(&mut holders, 2, &[LOCK]), Err(LockRefusal::Expiring));
        holders.expire(20 * LEASE_MS + GRACE_MS + 1);
        assert_eq!(take(&mut holders, 2, &[LOCK]), Ok(()));
        assert!(!holders.renew(1, &Owner::default(), 21 * LEASE_MS));
    }

    #[test]
    fn nobody_renews_or_releases_the_locks_of_another() {
        let (mut holders, mut circumstances) = (Holders::default(), Circumstances::new(1));
        let at = circumstances.at();
        let stranger = owner(at.client(), at.caller());
        assert_eq!(take(&mut holders, 1, &[LOCK]), Ok(()));
        holders.release(1, &stranger);
        assert!(!holders.renew(1, &stranger, 0));
        assert_eq!(take(&mut holders, 2, &[LOCK]), Err(LockRefusal::Held));
    }

    #[test]
    fn the_locks_are_bounded() {
        let (mut holders, most) = (Holders::default(), ADVISORY_LOCKS_PER_CONNECTION_MAX);
        assert_eq!(take(&mut holders, 0, &vec![SHARED; most + 1]), Err(LockRefusal::TooMany));
        let admitted = (0..).take_while(|number| take(&mut holders, *number, &vec![SHARED; most]).is_ok());
        assert_eq!(admitted.count() * most, ADVISORY_LOCKS_MAX);
    }
}
