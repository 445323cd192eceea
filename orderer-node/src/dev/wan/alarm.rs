//! A timer thread that is more precise than the runtime's timers, which have a resolution of one millisecond.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Instant;

use anyhow::Context as _;
use tokio::sync::oneshot;

/// Owns the timer thread, which ends when this is dropped.
#[derive(Debug)]
pub(super) struct PreciseTimer(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    waiting: BinaryHeap<Reverse<Waiting>>,
    /// A sequence number that keeps equal deadlines in order.
    number: u64,
    is_over: bool,
}

#[derive(Debug)]
struct Waiting {
    at: Instant,
    number: u64,
    waker: oneshot::Sender<()>,
}

impl PreciseTimer {
    /// Starts the thread.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub(super) fn start() -> anyhow::Result<Self> {
        let shared = Arc::<Shared>::default();
        let ringing = Arc::clone(&shared);
        let spawned = thread::Builder::new().name("alarm".to_owned()).spawn(move || ringing.run());
        spawned.context("cannot start a thread for emulated delays")?;
        Ok(Self(shared))
    }

    pub(super) async fn wait(&self, at: Instant) {
        if at <= Instant::now() {
            return;
        }
        let (waker, rings) = oneshot::channel();
        self.set(at, waker);
        // The wait cannot fail: the timer thread lives as long as `self`, and wakes every waiter.
        let _ = rings.await;
    }

    fn set(&self, at: Instant, waker: oneshot::Sender<()>) {
        let mut state = self.0.lock();
        state.number += 1;
        let waiting = Waiting { at, number: state.number, waker };
        let is_next = state.waiting.peek().is_none_or(|Reverse(next)| waiting < *next);
        state.waiting.push(Reverse(waiting));
        drop(state);
        if is_next {
            self.0.changed.notify_one();
        }
    }
}

impl Drop for PreciseTimer {
    fn drop(&mut self) {
        self.0.lock().is_over = true;
        self.0.changed.notify_one();
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self) {
        let mut state = self.lock();
        while !state.is_over {
            let now = Instant::now();
            state = match state.waiting.peek() {
                None => self.changed.wait(state).unwrap_or_else(PoisonError::into_inner),
                Some(Reverse(next)) if next.at > now => {
                    let left = next.at - now;
                    self.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0
                }
                Some(_) => {
                    if let Some(Reverse(due)) = state.waiting.pop() {
                        // The waiter is gone if its connection has ended.
                        let _ = due.waker.send(());
                    }
                    state
                }
            };
        }
    }
}

impl Ord for Waiting {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

impl PartialOrd for Waiting {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Waiting {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Waiting {}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn it_rings_never_early_and_in_order_whatever_the_order_of_asking() {
        let (alarm, now) = (PreciseTimer::start().unwrap(), Instant::now());
        let at = |ms: u64| now + Duration::from_micros(ms * 1_000 + 300);
        let [mut distant, mut second, mut first, third] = [3_600_000, 20, 10, 30].map(|ms| {
            let (waker, rings) = oneshot::channel();
            alarm.set(at(ms), waker);
            rings
        });
        let timeout = Duration::from_secs(60);
        tokio::time::timeout(timeout, third).await.unwrap().unwrap();
        assert!(Instant::now() >= at(30));
        assert_eq!((first.try_recv(), second.try_recv()), (Ok(()), Ok(())));
        // The thread now sleeps until the distant moment, and must be woken for a nearer one.
        tokio::time::timeout(timeout, alarm.wait(at(35))).await.unwrap();
        assert!(Instant::now() >= at(35));
        assert_eq!(distant.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        alarm.wait(now).await;
    }

    #[tokio::test]
    async fn who_has_gone_is_not_missed() {
        let alarm = PreciseTimer::start().unwrap();
        let soon = Instant::now() + Duration::from_millis(20);
        drop(tokio::time::timeout(Duration::from_millis(1), alarm.wait(soon)).await);
        alarm.wait(soon + Duration::from_millis(5)).await;
        assert!(Instant::now() >= soon);
    }
}
