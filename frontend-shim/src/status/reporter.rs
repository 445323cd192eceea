//! Builds status reports on blocking threads instead of the runtime's workers.
//!
//! Building a report may block on a disk that hangs. On the workers, each health probe would then block one more of
//! them, until none is left for any channel.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tokio::sync::Semaphore;

/// Builds reports, at most `AT_ONCE_MAX` at a time. Clones share that bound.
#[derive(Clone)]
pub struct Reporter<T> {
    make: Arc<dyn Fn() -> T + Send + Sync>,
    turns: Arc<Semaphore>,
}

/// The status report could not be built in time, most likely because a disk hangs.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("this process has not been able to report on itself for {} s: check whether its disk hangs", TIME_MAX.as_secs())]
pub struct NoReport;

impl<T: Send + 'static> Reporter<T> {
    /// A reporter that calls `make` on a blocking thread, so `make` may block.
    #[must_use]
    pub fn new(make: Arc<dyn Fn() -> T + Send + Sync>) -> Self {
        Self { make, turns: Arc::new(Semaphore::new(AT_ONCE_MAX)) }
    }

    /// Builds a fresh report.
    ///
    /// # Errors
    /// No report was ready within `TIME_MAX`, because this one or earlier ones hang.
    pub async fn report(&self) -> Result<T, NoReport> {
        let making = async {
            let (turn, make) = (Arc::clone(&self.turns).acquire_owned().await.ok()?, Arc::clone(&self.make));
            tokio::task::spawn_blocking(move || (make(), turn).0).await.ok()
        };
        tokio::time::timeout(TIME_MAX, making).await.ok().flatten().ok_or(NoReport)
    }
}

impl IntoResponse for NoReport {
    fn into_response(self) -> Response {
        let check = serde_json::json!({ "component": "process", "reason": self.to_string() });
        let body = serde_json::json!({ "status": "Service Unavailable", "failed_checks": [check] });
        (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response()
    }
}

const AT_ONCE_MAX: usize = 4;

const TIME_MAX: Duration = Duration::from_secs(20);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::{Mutex, mpsc};

    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reports_that_hang_fail_in_time_and_keep_few_threads() {
        let (release, released) = mpsc::channel::<()>();
        let (released, begun) = (Mutex::new(released), Arc::new(Semaphore::new(0)));
        let begins = Arc::clone(&begun);
        let reporter = Reporter::new(Arc::new(move || {
            begins.add_permits(1);
            released.lock().unwrap().recv().is_err()
        }));
        let hanging = join_all((0..50).map(|_| reporter.report()));
        let (answers, ()) = tokio::join!(hanging, async {
            begun.acquire_many(AT_ONCE_MAX as u32).await.unwrap().forget();
            tokio::time::advance(TIME_MAX).await;
        });
        assert!(answers.iter().all(Result::is_err) && begun.available_permits() == 0);
        drop(release);
        assert!(reporter.report().await.unwrap());
    }
}
