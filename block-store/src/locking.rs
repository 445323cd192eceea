//! Waits for a lock that may be held during a write, without holding up other tasks.
//!
//! A disk may hang for minutes. A worker of tokio that waits for it can be the one that polls all sockets and timers, and
//! the process would fall silent instead of saying what is wrong.

use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

use tokio::runtime::{Handle, RuntimeFlavor};

/// Ignores poisoning. Must not be called within a `LocalSet`.
pub fn lock_aside<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    let wait = || mutex.lock().unwrap_or_else(PoisonError::into_inner);
    let has_workers = || Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
    match mutex.try_lock() {
        Ok(guard) => guard,
        Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
        Err(TryLockError::WouldBlock) if has_workers() => tokio::task::block_in_place(wait),
        Err(TryLockError::WouldBlock) => wait(),
    }
}
