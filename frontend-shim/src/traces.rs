//! Traces of single transactions, for an OpenTelemetry collector (docs/monitoring.md#traces).
//!
//! ```text
//! Broadcast stream: OpenTrace -> Table: waits for its block -> a thread: spans -> collector
//! ```
//!
//! A trace is only a record of times until it is exported. All traces share one memory quota, and an envelope that
//! arrives while the quota is used up is not traced. No request waits for the collector, and tracing has no effect on
//! ordering.

mod collector;
mod context;
mod exporter;
mod settings;
mod spans;
mod table;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
mod trace;
mod tracer;
mod transport;
mod trust;

use std::io;

use self::collector::Client;
pub(crate) use self::exporter::ExporterGuard;
use self::settings::Resolved;
pub use self::settings::TraceSettings;
pub(crate) use self::trace::{Stage, Subject, SubjectSlot};
pub use self::tracer::TraceReport;
pub(crate) use self::tracer::{CallTracer, OpenTrace, Tracer};

impl Tracer {
    /// Starts the exporter, if the settings ask for one. Unusable settings are logged, and turn traces off without
    /// failing the start, because a cluster may set the same `OTEL_*` variables for all its programs.
    pub(crate) fn start(settings: &TraceSettings) -> io::Result<Option<(Self, ExporterGuard)>> {
        let Resolved { collector, sampler, resource } = match settings.resolve() {
            Ok(Some(resolved)) => resolved,
            Ok(None) => return Ok(None),
            Err(why) => {
                tracing::warn!("traces are off: {why}");
                return Ok(None);
            }
        };
        tracing::info!(collector = collector.address, "exporting traces");
        let tracer = Self::new(sampler);
        let guard = exporter::start(tracer.clone(), Client::new(collector, &resource).map_err(io::Error::other)?)?;
        Ok(Some((tracer, guard)))
    }
}
