//! Waits for a lock that may be held during a write, without holding up other tasks.
//!
//! A disk may hang for minutes. The tokio worker that waits for the lock can be the one that polls all sockets and
//! timers, and the process would fall silent instead of saying what is wrong.

use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

use tokio::runtime::{Handle, RuntimeFlavor};

/// Locks `mutex`, and hands this worker's other tasks to another thread if the wait is long. Ignores poisoning. Must
/// not be called within a `LocalSet`.
pub fn lock_without_stalling_runtime<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    let wait = || mutex.lock().unwrap_or_else(PoisonError::into_inner);
    let has_workers = || Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
    let mut since = None;
    loop {
        match mutex.try_lock() {
            Ok(guard) => return guard,
            Err(TryLockError::Poisoned(poisoned)) => return poisoned.into_inner(),
            Err(TryLockError::WouldBlock) if !has_workers() => return wait(),
            Err(TryLockError::WouldBlock) if since.get_or_insert_with(Instant::now).elapsed() > SPIN_TIME_MAX => {
                return tokio::task::block_in_place(wait);
            }
            Err(TryLockError::WouldBlock) => std::thread::yield_now(),
        }
    }
}

/// How long to spin for a lock; most holders are done sooner. A longer wait costs a thread, which takes over the
/// waiting worker's tasks.
const SPIN_TIME_MAX: Duration = Duration::from_micros(500);
