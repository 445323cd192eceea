//! The library's word on what tables say, and the end of the tables if both disagree.
//!
//! The arithmetic with tables was compared with the library's in millions of cases. That no case was missed, nobody can show. So every refusal is
//! asked for again, which costs those who sign wrongly and nobody else, and so is one acceptance in [`ACCEPTANCES_PER_CHECK`].

use std::sync::atomic::{AtomicU64, Ordering};

/// What is known of the tables of a process.
#[derive(Debug, Default)]
pub(crate) struct CrossCheck {
    acceptances: AtomicU64,
    disagreements: AtomicU64,
}

impl CrossCheck {
    pub(crate) const fn new() -> Self {
        Self { acceptances: AtomicU64::new(0), disagreements: AtomicU64::new(0) }
    }

    /// May tables be used?
    pub(crate) fn allows_tables(&self) -> bool {
        self.disagreements.load(Ordering::Relaxed) == 0
    }

    /// The verdict that counts, where the tables say this and the library can be asked.
    pub(crate) fn confirm(&self, is_good: bool, verify_by_library: impl FnOnce() -> bool) -> bool {
        // Claims may have been made before the disagreement.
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

/// How often the arithmetic with tables came to another verdict than the library, which counted. After the first time no table is used
/// in this process. More than zero is a fault of this project or of the machine.
#[must_use]
pub fn table_disagreements() -> u64 {
    TABLES.disagreements.load(Ordering::Relaxed)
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
