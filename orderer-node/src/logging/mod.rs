//! The log of a node or frontend, configured as Fabric's is. `FABRIC_LOGGING_SPEC` says which lines are written, and
//! `FABRIC_LOGGING_FORMAT` how they look. Lines go to standard error.
//!
//! * A specification is `[logger[,logger...]=]level[:...]`; see [`Spec`]. It can be read and replaced while the node
//!   runs.
//! * A format is `json`, `logfmt`, or text with verbs (`%{time}`, `%{level:.4s}`, ...); see [`Format`]. Without one,
//!   lines have Fabric's usual shape:
//!
//! ```text
//! 2026-11-22 00:00:00.000 UTC 0001 INFO [orderer.common.server] node -> Beginning to serve requests
//! ```
//!
//! Loggers have Fabric's names where there is one of the same meaning, so that a specification made for Fabric quiets
//! or opens what it should; [`names`] has the table. Times are UTC. Colours appear on terminals only.

mod counts;
mod fields;
mod format;
mod line;
pub mod names;
mod pad;
mod spec;
#[cfg(test)]
mod tests;
mod time;

use std::io::IsTerminal as _;
use std::sync::Arc;

use arc_swap::ArcSwap;
use replica_host::log::library_pace::LibraryPace;
use replica_host::log::output;
use tracing::subscriber::Interest;
use tracing::{Event, Metadata};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Context, Filter, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer as _, Registry};

use self::counts::Counts;
pub use self::counts::LogCounts;
pub use self::format::{Format, FormatError};
use self::line::Lines;
pub use self::spec::{Spec, SpecError};

/// A handle to the running log, to read or change its levels and to read its counts. Clones refer to the same log.
#[derive(Clone, Debug)]
pub struct LogControl {
    spec: Arc<ArcSwap<Spec>>,
    counts: Arc<Counts>,
}

/// Why the log cannot start.
#[derive(Debug, thiserror::Error)]
pub enum LoggingError {
    /// `FABRIC_LOGGING_SPEC` does not parse.
    #[error("FABRIC_LOGGING_SPEC: {0}")]
    Spec(#[from] SpecError),
    /// `FABRIC_LOGGING_FORMAT` does not parse.
    #[error("FABRIC_LOGGING_FORMAT: {0}")]
    Format(#[from] FormatError),
    /// This process has a log already.
    #[error("the log of this process has been started before")]
    Twice,
}

/// Starts the log of this process: everything that any crate logs, as far as `spec` lets it through, goes to standard
/// error.
///
/// # Errors
/// `spec` or `format` does not parse, or the process has a log already.
pub fn start(spec: &str, format: &str) -> Result<LogControl, LoggingError> {
    let colours = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let (control, subscriber) = subscriber(spec, format, colours, output::stderr)?;
    subscriber.try_init().map_err(|_| LoggingError::Twice)?;
    Ok(control)
}

/// Runs `write` with a temporary log that writes errors in `format`. This works whatever levels are configured, and
/// even if no log has been started.
pub fn in_format(format: &str, write: impl FnOnce()) -> Result<(), LoggingError> {
    let (_control, subscriber) = subscriber("error", format, false, output::stderr)?;
    tracing::subscriber::with_default(subscriber, write);
    Ok(())
}

/// Builds a `tracing` subscriber that writes to `writer`, and the handle that controls it.
fn subscriber<W>(
    spec: &str,
    format: &str,
    colours: bool,
    writer: W,
) -> Result<(LogControl, impl tracing::Subscriber + Send + Sync), LoggingError>
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let control = LogControl { spec: Arc::new(ArcSwap::from_pointee(spec.parse()?)), counts: Arc::default() };
    let lines = Lines::new(format.parse()?, colours, Arc::clone(&control.counts));
    let layer = tracing_subscriber::fmt::layer().event_format(lines).with_writer(writer);
    let subscriber = Registry::default()
        .with(layer.with_filter(SpecFilter { control: control.clone(), pace: LibraryPace::default() }));
    Ok((control, subscriber))
}

impl LogControl {
    /// The log levels in force, in the syntax of `FABRIC_LOGGING_SPEC`: the loggers sorted by name, then the default
    /// level.
    #[must_use]
    pub fn spec(&self) -> String {
        self.spec.load().to_string()
    }

    /// Replaces the log levels at once. `spec` has the syntax of `FABRIC_LOGGING_SPEC`.
    ///
    /// # Errors
    /// `spec` does not parse. The old levels then stay in force.
    pub fn set_spec(&self, spec: &str) -> Result<(), SpecError> {
        self.spec.store(Arc::new(spec.parse()?));
        tracing::callsite::rebuild_interest_cache();
        Ok(())
    }

    /// How many lines there were since the start, by level.
    #[must_use]
    pub fn counts(&self) -> LogCounts {
        self.counts.read()
    }
}

/// Filters log events by the configured levels. The verdict for each call site is cached until the levels change. The
/// exception is a disabled call site whose level some other logger writes: it is checked each time, so that its events
/// are counted.
struct SpecFilter {
    control: LogControl,
    pace: LibraryPace,
}

impl SpecFilter {
    fn allows(&self, metadata: &Metadata<'_>) -> bool {
        self.control.spec.load().allows(&names::logger_of(metadata.target()), *metadata.level())
    }
}

impl<S> Filter<S> for SpecFilter {
    fn enabled(&self, metadata: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        let is_allowed = self.allows(metadata);
        if !is_allowed && metadata.is_event() {
            self.control.counts.on_left_out(*metadata.level());
        }
        is_allowed
    }

    /// Suppresses an event that a third-party library repeats too often, and counts it as filtered out.
    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        let is_written = self.pace.allows(event);
        if !is_written {
            self.control.counts.on_left_out(*event.metadata().level());
        }
        is_written
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.allows(metadata) {
            Interest::always()
        } else if self.control.spec.load().most_verbose() >= *metadata.level() {
            Interest::sometimes()
        } else {
            Interest::never()
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.control.spec.load().most_verbose())
    }
}
