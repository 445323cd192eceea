//! A timeout for work that begins anew at each attempt. A fixed one would never let it end on a slow link.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::error::Elapsed;

/// A timeout that doubles after each attempt in which it has expired.
#[derive(Debug)]
pub(crate) struct GrowingTimeout {
    current: Duration,
    longest: Duration,
    has_expired: AtomicBool,
}

impl GrowingTimeout {
    pub(crate) fn new(first: Duration) -> Self {
        Self { current: first, longest: first * GROWTH_MAX, has_expired: AtomicBool::new(false) }
    }

    pub(crate) fn begin_attempt(&mut self) {
        if std::mem::take(self.has_expired.get_mut()) {
            self.current = self.longest.min(self.current * 2);
        }
    }

    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T, Elapsed> {
        tokio::time::timeout(self.current, work).await.inspect_err(|_| self.has_expired.store(true, Ordering::Relaxed))
    }
}

/// The largest multiple of its first value that a timeout grows to. A faulty source can use up every timeout, while
/// other channels wait for their turn.
const GROWTH_MAX: u32 = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_work_ends_at_a_later_attempt_unless_it_is_beyond_the_bound() {
        let mut limit = GrowingTimeout::new(Duration::from_secs(10));
        let mut attempt = async |seconds| {
            limit.begin_attempt();
            let work = || limit.run(tokio::time::sleep(Duration::from_secs(seconds)));
            work().await.is_ok() | work().await.is_ok()
        };
        assert_eq!(
            [attempt(1).await, attempt(30).await, attempt(30).await, attempt(30).await],
            [true, false, false, true]
        );
        for _ in 0..9 {
            assert!(!attempt(161).await);
        }
        assert!(attempt(159).await);
    }
}
