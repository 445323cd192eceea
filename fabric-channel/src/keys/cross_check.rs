//! Cross-checks of table-based verification against the library (aws-lc-rs).
//!
//! The table arithmetic was compared with the library's in millions of cases, which does not prove it correct. So the
//! library verifies again every rejected signature, which slows only senders of wrong signatures, and one accepted
//! signature in [`ACCEPTANCES_PER_CHECK`]. The first disagreement disables the tables.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The counters of the cross-checks in one process.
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

    /// True until the first disagreement, or [`switch_tables_off`].
    pub(crate) fn allows_tables(&self) -> bool {
        self.disagreements.load(Ordering::Relaxed) == 0 && !self.is_switched_off.load(Ordering::Relaxed)
    }

    /// The final verdict on a signature for which the tables gave `is_good`.
    pub(crate) fn confirm(&self, is_good: bool, verify_by_library: impl FnOnce() -> bool) -> bool {
        // Check the flag again, because signatures may still be pending from before a disagreement.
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

/// How often table-based verification disagreed with the library, whose verdict was used. After the first time this
/// process uses no tables. More than zero indicates a bug in this project or faulty hardware.
#[must_use]
pub fn table_disagreements() -> u64 {
    TABLES.disagreements.load(Ordering::Relaxed)
}

/// From now on the library verifies every P-256 signature in this process. That cannot be undone.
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
