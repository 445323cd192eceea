//! Budgets of memory or open files that all ledgers of a process share.
//!
//! A node may have a thousand channels, most of them idle.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::limits::LEDGERS_BYTES_MAX;

/// The memory budget for the block caches of all ledgers in the process.
pub(super) static MEMORY: Budget = Budget::new(LEDGERS_BYTES_MAX);

/// A limit on bytes or open files that all ledgers of the process share.
#[derive(Debug)]
pub(super) struct Budget {
    total: usize,
    used: AtomicUsize,
    holders: AtomicUsize,
}

/// One ledger's part of a process-wide [`Budget`]. Dropping it returns the amount.
#[derive(Debug)]
pub(super) struct Share {
    budget: &'static Budget,
    own: usize,
}

impl Budget {
    pub const fn new(total: usize) -> Self {
        Self { total, used: AtomicUsize::new(0), holders: AtomicUsize::new(0) }
    }

    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    pub fn share(&'static self) -> Share {
        self.holders.fetch_add(1, Ordering::Relaxed);
        Share { budget: self, own: 0 }
    }
}

impl Share {
    pub const fn own(&self) -> usize {
        self.own
    }

    pub fn add(&mut self, amount: usize) {
        self.own += amount;
        self.budget.used.fetch_add(amount, Ordering::Relaxed);
    }

    pub fn sub(&mut self, amount: usize) {
        self.own -= amount;
        self.budget.used.fetch_sub(amount, Ordering::Relaxed);
    }

    /// Whether this ledger must release memory or files: the shared budget is exceeded, and this ledger has more than
    /// an equal part of it. So all ledgers together never keep more than twice the budget.
    pub fn is_too_much(&self) -> bool {
        let Budget { total, used, holders } = self.budget;
        used.load(Ordering::Relaxed) > *total && self.own > total / holders.load(Ordering::Relaxed).max(1)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.own, Ordering::Relaxed);
        self.budget.holders.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_may_take_all_until_others_come() {
        static BUDGET: Budget = Budget::new(100);
        let mut first = BUDGET.share();
        first.add(90);
        let mut others: Vec<Share> = (0..9).map(|_| BUDGET.share()).collect();
        assert!(!first.is_too_much());
        for other in &mut others {
            other.add(10);
            assert!(!other.is_too_much(), "each has its part");
        }
        while first.is_too_much() {
            first.sub(1);
        }
        assert_eq!(first.own(), 10);
        drop(others);
        first.add(85);
        assert!(!first.is_too_much());
    }
}
