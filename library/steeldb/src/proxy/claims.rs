//! Lets this proxy's transactions that run at different replicas wait for each other's rows, as they would in one
//! PostgreSQL.
//!
//! This only saves work. A conflict that it misses is found when the first of the two transactions commits.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;

/// The longest that a transaction waits in the proxy for another that seems to lock the same rows. Nothing detects
/// deadlocks here, so a wait ends when PostgreSQL would check for one.
const WAIT_MAX: Duration = Duration::from_secs(1);

const CLAIMS_PER_TRANSACTION_MAX: usize = 1024;

/// The rows that open transactions seem to lock, by the hash from `sql::target`. Each has a channel that closes when
/// its transaction ends.
#[derive(Clone, Default)]
pub struct Claims(Arc<Mutex<HashMap<u64, watch::Receiver<()>>>>);

/// The rows that one transaction has claimed in the proxy. Dropping this value wakes the transactions that wait for
/// them.
pub struct Claimant {
    all: Claims,
    own: Vec<u64>,
    alive: watch::Sender<()>,
}

impl Claims {
    pub fn claimant(&self) -> Claimant {
        Claimant { all: self.clone(), own: Vec::new(), alive: watch::Sender::new(()) }
    }
}

impl Claimant {
    /// Claims the rows with the hash `target`, waiting up to [`WAIT_MAX`] for a transaction that has claimed them.
    /// Returns whether it had to wait.
    pub async fn claim(&mut self, target: u64) -> bool {
        let mut has_waited = false;
        let waiting = async {
            while let Some(mut holder) = self.try_claim(target) {
                has_waited = true;
                let _ = holder.changed().await;
            }
        };
        let _ = tokio::time::timeout(WAIT_MAX, waiting).await;
        has_waited
    }

    fn try_claim(&mut self, target: u64) -> Option<watch::Receiver<()>> {
        match self.all.0.lock().unwrap_or_else(PoisonError::into_inner).entry(target) {
            Entry::Occupied(holder) if !self.own.contains(&target) => return Some(holder.get().clone()),
            Entry::Vacant(free) if self.own.len() < CLAIMS_PER_TRANSACTION_MAX => {
                free.insert(self.alive.subscribe());
                self.own.push(target);
            }
            _ => {}
        }
        None
    }
}

impl Drop for Claimant {
    fn drop(&mut self) {
        let mut all = self.all.0.lock().unwrap_or_else(PoisonError::into_inner);
        self.own.iter().for_each(|target| drop(all.remove(target)));
    }
}
