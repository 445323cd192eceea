//! What is recorded of one envelope: when it passed each stage.

use std::sync::{Arc, OnceLock};
use std::time::{Instant, SystemTime};

use bytes::Bytes;
use fabric_proto::Envelope;
use fabric_proto::common::{HeaderType, Status};
use opentelemetry::trace::TraceId;
use replica_host::log::printable::truncated;
use tokio::sync::OwnedSemaphorePermit;

use super::context::{Parent, STATE_BYTES_MAX};

/// The stages that a traced envelope passes, in this order. Each stage is a span, which begins where the one before it
/// ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// The validation pool has capacity for the envelope.
    Ready,
    Admitted,
    /// Enough nodes have stored the envelope, and its client is answered with SUCCESS.
    Held,
    /// This process has learnt of the consensus decision that completes the envelope's block.
    Decided,
    Certified,
    /// A Deliver stream has taken the envelope's block.
    Delivered,
}

impl Stage {
    pub(super) const ALL: [Self; 6] =
        [Self::Ready, Self::Admitted, Self::Held, Self::Decided, Self::Certified, Self::Delivered];
}

/// The channel, transaction id and header type that a traced envelope claims. They are not verified.
#[derive(Debug)]
pub(crate) struct Subject {
    pub(super) channel: Box<str>,
    pub(super) tx_id: Box<str>,
    pub(super) header_type: Option<HeaderType>,
}

/// The slot that receives a traced envelope's channel, transaction id and type. The thread that validates the envelope
/// fills it, because decoding a hostile envelope takes long.
pub(crate) type SubjectSlot = Arc<OnceLock<Subject>>;

impl Subject {
    /// Reads the channel, transaction id and type from an envelope. `None` if the envelope does not parse.
    pub(crate) fn of(envelope: Bytes) -> Option<Self> {
        let envelope = Envelope::decode(envelope).ok()?;
        Some(Self {
            channel: truncated(envelope.channel_id(), NAME_BYTES_MAX).into(),
            tx_id: truncated(&envelope.channel_header().tx_id, NAME_BYTES_MAX).into(),
            header_type: HeaderType::try_from(envelope.header_type()).ok(),
        })
    }
}

/// The times at which one envelope has passed each stage so far.
#[derive(Debug)]
pub(super) struct Trace {
    pub(super) id: TraceId,
    pub(super) parent: Option<Parent>,
    pub(super) subject: SubjectSlot,
    pub(super) arrived: Instant,
    /// The envelope's arrival by the wall clock. That clock may jump, so it is read only once, and later times are
    /// offsets from it.
    pub(super) arrived_at: SystemTime,
    /// The end of each stage that the envelope has passed or failed in.
    pub(super) ends: Vec<Instant>,
    /// Why the last stage in `ends` failed, if it did.
    pub(super) failure: Option<&'static str>,
    pub(super) answer: Option<Status>,
    pub(super) block: Option<u64>,
    /// Whether the envelope's block was certified before this copy arrived.
    pub(super) is_duplicate: bool,
    _permit: OwnedSemaphorePermit,
}

impl Trace {
    pub(super) fn begin(id: TraceId, parent: Option<Parent>, permit: OwnedSemaphorePermit) -> Self {
        Self {
            id,
            parent,
            subject: SubjectSlot::default(),
            arrived: Instant::now(),
            arrived_at: SystemTime::now(),
            ends: Vec::with_capacity(Stage::ALL.len()),
            failure: None,
            answer: None,
            block: None,
            is_duplicate: false,
            _permit: permit,
        }
    }

    /// Records that the envelope has passed all stages up to this one. No stage ends before an earlier one, although an
    /// envelope's block may be ready before its client is answered.
    pub(super) fn reach(&mut self, stage: Stage, at: Instant) {
        let end = at.max(self.last_end());
        self.ends.resize(self.ends.len().max(stage as usize + 1), end);
    }

    pub(super) fn on_answered(&mut self, status: Status, now: Instant) {
        self.answer = Some(status);
        match status {
            Status::Success => self.reach(Stage::Held, now),
            refused => self.fail(refused.as_str_name(), now),
        }
    }

    /// Records that the envelope has failed in its present stage, which ends the trace.
    pub(super) fn fail(&mut self, why: &'static str, now: Instant) {
        self.ends.push(now.max(self.last_end()));
        self.failure = Some(why);
    }

    pub(super) fn last_end(&self) -> Instant {
        self.ends.last().copied().unwrap_or(self.arrived)
    }
}

/// The most spans of a trace: one for each stage, and one for the Broadcast call, which covers the first three stages.
pub(super) const SPANS_MAX: u64 = Stage::ALL.len() as u64 + 1;
/// The most memory of one trace, including all that it points to and its entries in the table of traces that wait for a
/// block.
pub(super) const TRACE_BYTES_MAX: usize = 2048;
const NAME_BYTES_MAX: usize = 256;

const _: () = assert!(size_of::<Trace>() + STATE_BYTES_MAX + 2 * NAME_BYTES_MAX + 512 <= TRACE_BYTES_MAX);
