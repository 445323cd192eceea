//! Cross-checks this crate's own P-256 verification, which uses precomputed tables, against AWS-LC.
//!
//! The table arithmetic was compared with AWS-LC's in millions of cases, which does not prove it correct. So AWS-LC
//! verifies again every rejected signature, which slows only senders of wrong signatures, and one accepted signature in
//! [`ACCEPTANCES_PER_CHECK`]. The first disagreement disables the tables.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Counts, for one process, how often verification with precomputed tables has accepted a signature or disagreed with
/// AWS-LC.
#[derive(Debug, Default)]
pub(crate) struct CrossCheck {
    acceptances: AtomicU64,
    disagreements: AtomicU64,
    is_switched_off: AtomicBool,
}

impl CrossCheck {
    pub(crate) const fn new() -> Self {
        Self {
            acceptances: AtomicU64::new(0),
            disagreements: AtomicU64::new(0),
            is_switched_off: AtomicBool::new(false),
        }
    }

    /// Whether precomputed tables may be used: true until they first disagree with AWS-LC, or [`switch_tables_off`] is
    /// called.
    pub(crate) fn allows_tables(&self) -> bool {
        self.disagreements.load(Ordering::Relaxed) == 0 && !self.is_switched_off.load(Ordering::Relaxed)
    }

    /// The final verdict on a signature for which the precomputed tables gave `is_good`. AWS-LC checks every rejection
    /// and a sample of the acceptances, and its verdict wins.
    pub(crate) fn confirm(&self, is_good: bool, verify_by_library: impl FnOnce() -> bool) -> bool {
        // Trust an acceptance only while the tables are still allowed: this signature may have been queued before they
        // disagreed with AWS-LC on another.
        if is_good
            && self.allows_tables()
            && !self.acceptances.fetch_add(1, Ordering::Relaxed).is_multiple_of(ACCEPTANCES_PER_CHECK)
        {
            return true;
        }
        let by_library = verify_by_library();
        if by_library != is_good {
            self.disagreements.fetch_add(1, Ordering::Relaxed);
        }
        by_library
    }
}

/// How often P-256 verification with precomputed tables disagreed with AWS-LC, whose verdict was used. After the first
/// time this process uses no tables. More than zero indicates a bug in this project or faulty hardware.
#[must_use]
pub fn table_disagreements() -> u64 {
    TABLES.disagreements.load(Ordering::Relaxed)
}

/// Disables this crate's precomputed tables, so that AWS-LC verifies every later P-256 signature in this process. That
/// cannot be undone.
pub fn switch_tables_off() {
    TABLES.is_switched_off.store(true, Ordering::Relaxed);
}

pub(crate) static TABLES: CrossCheck = CrossCheck::new();

const ACCEPTANCES_PER_CHECK: u64 = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_library_decides_what_tables_refuse_and_now_and_then_what_they_accept() {
        let check = CrossCheck::new();
        let mut asked = 0;
        for _ in 0..2 * ACCEPTANCES_PER_CHECK {
            assert!(check.confirm(true, || {
                asked += 1;
                true
            }));
        }
        assert_eq!(asked, 2);
        assert!(!check.confirm(false, || false));
        assert!(check.allows_tables());
        assert!(check.confirm(false, || true), "a good signature that the tables refuse");
        assert!(!check.allows_tables());
    }

    #[test]
    fn after_a_wrong_acceptance_none_counts_without_the_library() {
        let check = CrossCheck::new();
        assert!(!check.confirm(true, || false) && !check.allows_tables());
        assert!(!check.confirm(true, || false));
    }
}
