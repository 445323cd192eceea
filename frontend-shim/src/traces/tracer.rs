//! Samples the envelopes of Broadcast calls, and records when each passes its stages.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use fabric_proto::ChannelId;
use fabric_proto::common::Status;
use hyper::HeaderMap;
use opentelemetry::Context;
use opentelemetry::trace::{SpanKind, TraceId};
use opentelemetry_sdk::trace::{IdGenerator as _, RandomIdGenerator, Sampler, SamplingDecision, ShouldSample as _};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::context::Parent;
use super::spans;
use super::table::{BlockKey, EnvelopeKey, Table};
use super::trace::{SPANS_MAX, Stage, SubjectSlot, TRACE_BYTES_MAX, Trace};

/// Records when sampled envelopes pass each stage, from Broadcast to Deliver, until their traces are exported. Clones
/// share the traces.
#[derive(Clone, Debug)]
pub(crate) struct Tracer(pub(super) Arc<Shared>);

#[derive(Debug)]
pub(super) struct Shared {
    sampler: Sampler,
    /// Bounds the number of traces in memory. Each trace holds one permit until it is exported.
    pub(super) quota: Arc<Semaphore>,
    table: Mutex<Table>,
    /// A hasher with a secret key, so that clients cannot make two envelopes collide.
    hasher: RandomState,
    report: Mutex<TraceReport>,
    closed: CancellationToken,
}

/// The section `traces` of the status report: how the export to the OpenTelemetry collector is going.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceReport {
    /// Spans that the collector has taken since the start.
    pub exported: u64,
    /// Spans that were lost, because the collector did not take them or the memory for traces was used up.
    pub dropped: u64,
    /// Why the last export failed.
    pub failure: Option<String>,
}

impl TraceReport {
    /// The name of the section in the status.
    pub const SECTION: &str = "traces";
}

impl Tracer {
    pub(super) fn new(sampler: Sampler) -> Self {
        Self(Arc::new(Shared {
            sampler,
            quota: Arc::new(Semaphore::new(TRACES_MAX)),
            table: Mutex::default(),
            hasher: RandomState::new(),
            report: Mutex::default(),
            closed: CancellationToken::new(),
        }))
    }

    /// The tracer for the envelopes of one Broadcast call. `metadata` may name the client's span as their parent.
    pub(crate) fn of_call(&self, metadata: &HeaderMap) -> CallTracer {
        let parent = Parent::of(metadata);
        CallTracer { tracer: self.clone(), context: parent.as_ref().map(Parent::context), parent }
    }

    /// Records the time at which a block was decided, or delivered to a reader. Only the first time of each counts.
    pub(crate) fn on_block(&self, channel: &ChannelId, number: u64, stage: Stage) {
        let (block, now) = (self.block_key(channel, number), Instant::now());
        self.table().on_block(block, stage, now);
    }

    /// Records that a block was certified at the time `at`, and links it to the traces of its envelopes. `marks` has
    /// the bytes that identify each envelope: see [`OpenTrace::on_admitted`].
    pub(crate) fn on_certified(&self, channel: &ChannelId, number: u64, marks: &[impl AsRef<[u8]>], at: Instant) {
        let block = self.block_key(channel, number);
        // Process the block's envelopes in chunks, so that a huge block holds the lock on the table of traces no longer
        // than a usual one.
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

    /// The key under which an envelope's trace waits for its block. `mark` is the envelope, or the signature of a
    /// config update. Only its length and its end are hashed: it ends with a signature, which is unique enough.
    fn envelope_key(&self, channel: &ChannelId, mark: &[u8]) -> EnvelopeKey {
        let end = &mark[mark.len().saturating_sub(MARK_END_BYTES)..];
        EnvelopeKey(self.0.hasher.hash_one((channel.as_str(), mark.len(), end)))
    }

    /// Whether to record this trace. Depends only on the arguments, so orderers with the same ratio trace the same
    /// transactions.
    pub(super) fn samples(&self, id: TraceId, parent: Option<&Context>) -> bool {
        let sampling = self.0.sampler.should_sample(parent, id, spans::CALL_NAME, &SpanKind::Server, &[], &[]);
        sampling.decision == SamplingDecision::RecordAndSample
    }

    pub(super) fn table(&self) -> MutexGuard<'_, Table> {
        self.0.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn counts(&self) -> MutexGuard<'_, TraceReport> {
        self.0.report.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Begins the traces of one Broadcast call.
pub(crate) struct CallTracer {
    tracer: Tracer,
    parent: Option<Parent>,
    /// The client's parent span, in the form that OpenTelemetry's sampler reads.
    context: Option<Context>,
}

impl CallTracer {
    /// The trace of an envelope that arrives now, if it is sampled and the memory for traces is not used up.
    pub(crate) fn begin(&self) -> Option<Box<OpenTrace>> {
        let Self { tracer, parent, context } = self;
        let id = parent.as_ref().map_or_else(|| RandomIdGenerator::default().new_trace_id(), |it| it.trace_id.into());
        if !tracer.samples(id, context.as_ref()) {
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

/// The trace of an envelope that is not answered yet. Dropping it hands the trace to the tracer for export, so an
/// envelope is traced even if its client hangs up.
pub(crate) struct OpenTrace {
    tracer: Tracer,
    /// The trace. `None` only during the drop.
    trace: Option<Box<Trace>>,
    envelope: Option<EnvelopeKey>,
}

impl OpenTrace {
    /// Records that the validation pool has capacity for the envelope. Returns the slot into which validation puts the
    /// envelope's channel, transaction id and type.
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
pub(super) const TRACES_MAX: usize = QUOTA_BYTES / TRACE_BYTES_MAX;
const MARK_END_BYTES: usize = 64;
const MARKS_AT_ONCE: usize = 512;
