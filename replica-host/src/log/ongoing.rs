//! Keeps track of blocking calls, so that another thread can tell when one hangs.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The calls that have not returned, each with a description.
#[derive(Debug)]
pub struct Ongoing<T>(Mutex<Calls<T>>);

/// The calls with their descriptions and start times, keyed by numbers that rise with each call.
type Calls<T> = BTreeMap<u64, (T, Instant)>;

impl<T> Default for Ongoing<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Ongoing<T> {
    #[must_use]
    pub const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// Runs `call`, and lists it under the description `what` until it returns or panics.
    pub fn during<R>(&self, what: T, call: impl FnOnce() -> R) -> R {
        let mut calls = self.calls();
        let number = calls.last_key_value().map_or(0, |(newest, _)| newest + 1);
        calls.insert(number, (what, Instant::now()));
        drop(calls);
        let _listed = Listed(self, number);
        call()
    }

    /// The description of the oldest call that has not returned, and how long it has lasted.
    pub fn oldest(&self) -> Option<(T, Duration)>
    where
        T: Clone,
    {
        self.calls().values().next().map(|(what, since)| (what.clone(), since.elapsed()))
    }

    fn calls(&self) -> MutexGuard<'_, Calls<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Listed<'a, T>(&'a Ongoing<T>, u64);

impl<T> Drop for Listed<'_, T> {
    fn drop(&mut self) {
        self.0.calls().remove(&self.1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_calls_hide_no_earlier_one_and_a_panic_leaves_none_behind() {
        let ongoing = Ongoing::new();
        let oldest = || ongoing.oldest().map(|(what, _)| what);
        ongoing.during("first", || {
            assert_eq!(ongoing.during("second", oldest), Some("first"));
            assert_eq!(oldest(), Some("first"));
        });
        assert!(std::panic::catch_unwind(|| ongoing.during("third", || panic!("the call fails"))).is_err());
        assert_eq!(oldest(), None);
    }
}
