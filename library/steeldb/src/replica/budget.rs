//! Bounds the memory that a replica holds for transactions that are not ordered.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::HELD_BYTES_MAX;

#[derive(Clone)]
pub struct Budget(Arc<Semaphore>);

/// A share of the replica's memory budget for unordered transactions. It is returned when this value is dropped.
pub struct Charge {
    budget: Budget,
    held: Option<OwnedSemaphorePermit>,
}

impl Default for Budget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(HELD_BYTES_MAX)))
    }
}

impl Budget {
    pub fn charge(&self) -> Charge {
        Charge { budget: self.clone(), held: None }
    }
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    /// Takes `bytes` more from the budget. Returns `false` if the budget is spent.
    pub fn add(&mut self, bytes: usize) -> bool {
        let more =
            u32::try_from(bytes).ok().and_then(|bytes| Arc::clone(&self.budget.0).try_acquire_many_owned(bytes).ok());
        match (&mut self.held, more) {
            (_, None) => return false,
            (Some(held), Some(more)) => held.merge(more),
            (held, more) => *held = more,
        }
        true
    }
}
