//! Traces of single transactions, for an OpenTelemetry collector (docs/monitoring.md#traces).
//!
//! ```text
//! Broadcast stream: OpenTrace -> Table: waits for its block -> a thread: spans -> collector
//! ```
//!
//! A trace is only a record of times until it is exported. It holds a part of one bounded quota all the way, and an
//! envelope that finds no capacity is not traced. Nobody waits for the collector, and nothing here decides anything.

mod collector;
mod context;
mod exporter;
mod otlp;
mod sampler;
mod settings;
mod table;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
mod trace;
mod trust;

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use fabric_proto::ChannelId;
use fabric_proto::common::Status;
use hyper::HeaderMap;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use self::context::Parent;
pub(crate) use self::exporter::ExporterGuard;
use self::sampler::Sampler;
use self::settings::Resolved;
pub use self::settings::TraceSettings;
use self::table::{BlockKey, EnvelopeKey, Table};
use self::trace::{SPANS_MAX, TRACE_BYTES_MAX, Trace};
pub(crate) use self::trace::{Stage, Subject, SubjectSlot};

/// Takes the traces of a process. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Tracer(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    sampler: Sampler,
    /// A permit for each trace.
    quota: Arc<Semaphore>,
    table: Mutex<Table>,
    /// A hasher with a secret key, so that clients can neither predict an id nor make two envelopes collide.
    hasher: RandomState,
    draws: AtomicU64,
    report: Mutex<TraceReport>,
    closed: CancellationToken,
}

/// The section `traces` of the status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceReport {
    /// Spans that the collector has taken since the start.
    pub exported: u64,
    /// Spans that the collector has not taken, or that found no capacity.
    pub dropped: u64,
    /// Why the last export failed.
    pub failure: Option<String>,
}

impl TraceReport {
    /// The name of the section in the status.
    pub const SECTION: &str = "traces";
}

impl Tracer {
    /// Starts the exporter, if the settings ask for one. Unusable settings are logged, and start nothing: a cluster may
    /// give them to all its programs.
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
        let guard = exporter::start(tracer.clone(), collector, resource)?;
        Ok(Some((tracer, guard)))
    }

    fn new(sampler: Sampler) -> Self {
        Self(Arc::new(Shared {
            sampler,
            quota: Arc::new(Semaphore::new(TRACES_MAX)),
            table: Mutex::default(),
            hasher: RandomState::new(),
            draws: AtomicU64::new(0),
            report: Mutex::default(),
            closed: CancellationToken::new(),
        }))
    }

    /// The tracer of a Broadcast call with this metadata.
    pub(crate) fn of_call(&self, metadata: &HeaderMap) -> CallTracer {
        CallTracer { tracer: self.clone(), parent: Parent::of(metadata) }
    }

    /// Notes that a block is decided or delivered. Only the first time counts.
    pub(crate) fn on_block(&self, channel: &ChannelId, number: u64, stage: Stage) {
        let (block, now) = (self.block_key(channel, number), Instant::now());
        self.table().on_block(block, stage, now);
    }

    /// Notes that a block was certified `at` that time. `marks` are those of its envelopes: see
    /// [`OpenTrace::on_admitted`].
    pub(crate) fn on_certified(&self, channel: &ChannelId, number: u64, marks: &[impl AsRef<[u8]>], at: Instant) {
        let block = self.block_key(channel, number);
        // In parts, so that a huge block holds the lock no longer than a usual one.
        for marks in marks.chunks(MARKS_AT_ONCE) {
            let envelopes: Vec<_> = marks.iter().map(|mark| self.envelope_key(channel, mark.as_ref())).collect();
            self.table().on_certified(block, &envelopes, at);
        }
    }

    pub(crate) fn report(&self) -> TraceReport {
        self.counts().clone()
    }

    /// Cancelled when no more traces are exported.
    pub(crate) fn closed(&self) -> &CancellationToken {
        &self.0.closed
    }

    fn block_key(&self, channel: &ChannelId, number: u64) -> BlockKey {
        BlockKey { channel: self.0.hasher.hash_one(channel.as_str()), number }
    }

    /// The table's key for an envelope. Only the length and the end of `mark` are hashed: it ends with a signature,
    /// which is unique enough.
    fn envelope_key(&self, channel: &ChannelId, mark: &[u8]) -> EnvelopeKey {
        let end = &mark[mark.len().saturating_sub(MARK_END_BYTES)..];
        EnvelopeKey(self.0.hasher.hash_one((channel.as_str(), mark.len(), end)))
    }

    /// A random number for an id. Never 0, which is no valid id.
    fn random(&self) -> u64 {
        self.0.hasher.hash_one(self.0.draws.fetch_add(1, Ordering::Relaxed)).max(1)
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn counts(&self) -> MutexGuard<'_, TraceReport> {
        self.0.report.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Begins the traces of one Broadcast call.
pub(crate) struct CallTracer {
    tracer: Tracer,
    parent: Option<Parent>,
}

impl CallTracer {
    /// The trace of an envelope that arrives now, if it is sampled and there is capacity.
    pub(crate) fn begin(&self) -> Option<Box<OpenTrace>> {
        let Self { tracer, parent } = self;
        let fresh = || (u128::from(tracer.random()) << 64) | u128::from(tracer.random());
        let id = parent.as_ref().map_or_else(fresh, |parent| parent.trace_id);
        if !tracer.0.sampler.samples(id, parent.as_ref().map(|parent| parent.is_sampled)) {
            return None;
        }
        let Ok(permit) = Arc::clone(&tracer.0.quota).try_acquire_owned() else {
            tracer.counts().dropped += SPANS_MAX;
            return None;
        };
        let trace = Box::new(Trace::begin(id, parent.clone(), permit));
        Some(Box::new(OpenTrace { tracer: tracer.clone(), trace: Some(trace), envelope: None }))
    }
}

/// The trace of an envelope that is not answered yet. Dropping it passes it on, so a client that hangs up leaves one
/// too.
pub(crate) struct OpenTrace {
    tracer: Tracer,
    /// The trace. `None` only during the drop.
    trace: Option<Box<Trace>>,
    envelope: Option<EnvelopeKey>,
}

impl OpenTrace {
    /// Records that there is capacity to validate the envelope. Returns the slot for its channel, id and type.
    pub(crate) fn on_ready(&mut self) -> Option<SubjectSlot> {
        let trace = self.trace.as_mut()?;
        trace.reach(Stage::Ready, Instant::now());
        Some(Arc::clone(&trace.subject))
    }

    /// Records that the envelope is admitted. `mark` identifies it in a block: its canonical bytes, or the signature of
    /// a config update.
    pub(crate) fn on_admitted(&mut self, channel: &ChannelId, mark: &[u8]) {
        self.envelope = Some(self.tracer.envelope_key(channel, mark));
        if let Some(trace) = &mut self.trace {
            trace.reach(Stage::Admitted, Instant::now());
        }
    }

    pub(crate) fn on_answered(&mut self, status: Status) {
        if let Some(trace) = &mut self.trace {
            trace.on_answered(status, Instant::now());
        }
    }
}

impl Drop for OpenTrace {
    fn drop(&mut self) {
        let Some(mut trace) = self.trace.take() else { return };
        if trace.answer.is_none() {
            trace.fail("the stream ended before the answer", Instant::now());
        }
        let envelope = self.envelope.filter(|_| trace.failure.is_none());
        self.tracer.table().take(trace, envelope);
    }
}

/// The memory of all traces together, from the arrival of an envelope to the end of its export.
const QUOTA_BYTES: usize = 32 << 20;
const TRACES_MAX: usize = QUOTA_BYTES / TRACE_BYTES_MAX;
const MARK_END_BYTES: usize = 64;
const MARKS_AT_ONCE: usize = 512;
