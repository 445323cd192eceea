//! Shows the progress of a load: a bar on a terminal, a line each second elsewhere.

use std::io::IsTerminal as _;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use replica_host::log::output;

/// One bar at a time.
pub(crate) struct Progress {
    is_shown: bool,
    /// Seconds at which the last line was written.
    line_s: AtomicU64,
}

impl Progress {
    /// A bar if somebody looks.
    pub(crate) fn new() -> Self {
        Self { is_shown: std::io::stderr().is_terminal(), line_s: AtomicU64::new(0) }
    }

    /// A bar for envelopes.
    pub(crate) fn envelopes(&self, what: &'static str, count: u64) -> ProgressBar {
        self.bar(what, count, "{prefix} [{bar:40}] {pos}/{len} {msg}")
    }

    /// A bar for time, to be moved in milliseconds.
    pub(crate) fn time(&self, what: &'static str, duration: Duration) -> ProgressBar {
        self.bar(what, duration.as_millis() as u64, "{prefix} [{bar:40}] {elapsed} {msg}")
    }

    /// Where there is no bar, a line in every second.
    pub(crate) fn line(&self, elapsed: Duration, text: &str) {
        let seconds = elapsed.as_secs();
        if !self.is_shown && self.line_s.swap(seconds, Relaxed) != seconds {
            output::say(&format!("loadgen: {seconds} s, {text}\n"));
        }
    }

    fn bar(&self, what: &'static str, length: u64, template: &str) -> ProgressBar {
        let target = if self.is_shown { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
        let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
        ProgressBar::with_draw_target(Some(length), target).with_style(style).with_prefix(what)
    }
}
