//! Rate-limits the log lines of libraries, which remote peers can trigger at will.
//!
//! The TLS and HTTP/2 libraries warn of each peer that breaks a rule, and any host can do that repeatedly. Each warning
//! is written a few times per interval, and counted otherwise. The levels `debug` and `trace`, which an operator has to
//! ask for, are not limited.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tracing::callsite::Identifier;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Rate-limits the log events of libraries. Also a `tracing` layer that drops the events beyond the limit.
#[derive(Debug, Default)]
pub struct LibraryPace {
    written: Mutex<HashMap<Identifier, Written>>,
}

/// How often one log statement of a library has fired in the current interval of the rate limit, and when that interval
/// began.
#[derive(Debug)]
struct Written {
    since: Instant,
    lines: u32,
}

impl LibraryPace {
    /// Counts the event, and returns whether it is within the limit and may be written.
    pub fn allows(&self, event: &Event<'_>) -> bool {
        let metadata = event.metadata();
        let library = metadata.target().split("::").next().unwrap_or_default();
        if *metadata.level() > Level::INFO || !LIBRARIES.contains(&library) {
            return true;
        }
        let now = Instant::now();
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        let line = written.entry(metadata.callsite()).or_insert(Written { since: now, lines: 0 });
        if now - line.since >= INTERVAL {
            *line = Written { since: now, lines: 0 };
        }
        line.lines += 1;
        line.lines <= LINES_MAX
    }
}

impl<S: Subscriber> Layer<S> for LibraryPace {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        self.allows(event)
    }
}

/// The log targets that are rate-limited. `log` stands for all libraries that use the crate `log`, `rustls` among them.
const LIBRARIES: [&str; 5] = ["h2", "hyper", "log", "rustls", "tonic"];

/// The most lines that one log statement of a library may write in an [`INTERVAL`].
const LINES_MAX: u32 = 10;
const INTERVAL: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use tracing_subscriber::Registry;
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    struct Counting(Arc<AtomicU32>);

    impl<S: Subscriber> Layer<S> for Counting {
        fn on_event(&self, _: &Event<'_>, _: Context<'_, S>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_library_repeats_itself_a_few_times_and_this_program_as_often_as_it_likes() {
        let count = Arc::new(AtomicU32::new(0));
        let written = |say: &dyn Fn()| {
            let log = Registry::default().with(Counting(Arc::clone(&count))).with(LibraryPace::default());
            tracing::subscriber::with_default(log, || (0..1000).for_each(|_| say()));
            count.swap(0, Ordering::Relaxed)
        };
        assert_eq!(written(&|| tracing::warn!(target: "h2::proto", "a visitor breaks a rule")), LINES_MAX);
        assert_eq!(written(&|| tracing::debug!(target: "h2::proto", "asked for")), 1000);
        assert_eq!(written(&|| tracing::warn!("ours")), 1000);
    }
}
