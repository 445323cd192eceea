//! Keeps the verdicts on the answers of transactions that committed nothing, for proxies of release 0.2.0 to ask about.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::limits::former::CHECKS_MAX;
use crate::messages::Verdict;

/// The last [`CHECKS_MAX`] verdicts, by the number that each transaction's ordered outcome names.
#[derive(Default)]
pub struct Verdicts(Mutex<BTreeMap<u64, Verdict>>);

impl Verdicts {
    pub fn remember(&self, check: u64, verdict: Verdict) {
        let mut verdicts = self.lock();
        verdicts.insert(check, verdict);
        if verdicts.len() > CHECKS_MAX {
            verdicts.pop_first();
        }
    }

    pub fn get(&self, check: u64) -> Option<Verdict> {
        self.lock().get(&check).copied()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Verdict>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
