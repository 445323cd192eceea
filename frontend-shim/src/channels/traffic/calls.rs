//! Counts gRPC calls by method, for Fabric's `grpc_server_*` metrics.
//!
//! Calls of unknown methods are not counted, as in Fabric, so clients cannot create labels.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use replica_host::histogram::{Distribution, Histogram};
use tonic::Code;

/// The counts of one method.
#[derive(Debug, Default)]
pub(crate) struct CallCounts {
    begun: AtomicU64,
    messages_received: AtomicU64,
    messages_sent: AtomicU64,
    /// The durations of the ended calls, by gRPC status code.
    ended: [Histogram; CODES.len()],
}

/// The counts of one method at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallSnapshot {
    pub method: Method,
    /// Calls that began.
    pub begun: u64,
    /// Messages read from clients.
    pub messages_received: u64,
    /// Messages handed to the clients' connections for sending.
    pub messages_sent: u64,
    /// The durations of the ended calls, by Go's name of their status code. Only codes that have occurred.
    pub ended: Vec<(&'static str, Distribution)>,
}

/// A gRPC method that is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Takes envelopes.
    Broadcast,
    /// Serves blocks.
    Deliver,
    /// The health of one service.
    HealthCheck,
    /// The health of all services.
    HealthList,
    /// The health of one service, as a stream.
    HealthWatch,
}

impl Method {
    /// All methods, in the order of their declaration.
    pub const ALL: [Self; 5] = [Self::Broadcast, Self::Deliver, Self::HealthCheck, Self::HealthList, Self::HealthWatch];

    /// The method's path in HTTP/2: `/SERVICE/METHOD`.
    #[must_use]
    pub const fn path(self) -> &'static str {
        match self {
            Self::Broadcast => "/orderer.AtomicBroadcast/Broadcast",
            Self::Deliver => "/orderer.AtomicBroadcast/Deliver",
            Self::HealthCheck => "/grpc.health.v1.Health/Check",
            Self::HealthList => "/grpc.health.v1.Health/List",
            Self::HealthWatch => "/grpc.health.v1.Health/Watch",
        }
    }

    /// Whether a call has one request and one response.
    #[must_use]
    pub const fn is_unary(self) -> bool {
        matches!(self, Self::HealthCheck | Self::HealthList)
    }
}

impl CallCounts {
    pub(crate) fn on_received(&self) {
        self.messages_received.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn on_sent(&self) {
        self.messages_sent.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn snapshot(&self, method: Method) -> CallSnapshot {
        let ended = CODES.into_iter().zip(self.ended.iter().map(Histogram::read));
        CallSnapshot {
            method,
            begun: self.begun.load(Ordering::Relaxed),
            messages_received: self.messages_received.load(Ordering::Relaxed),
            messages_sent: self.messages_sent.load(Ordering::Relaxed),
            ended: ended.filter(|(_, durations)| durations.count() > 0).collect(),
        }
    }
}

/// A call that is being served. If it is dropped before its end, the client has left, and it counts as cancelled.
#[derive(Debug)]
pub(crate) struct CountedCall {
    counts: Arc<CallCounts>,
    /// When the call began. `None` once it has ended.
    since: Option<Instant>,
}

impl CountedCall {
    pub(crate) fn begin(counts: Arc<CallCounts>) -> Self {
        counts.begun.fetch_add(1, Ordering::Relaxed);
        Self { counts, since: Some(Instant::now()) }
    }

    pub(crate) fn end(&mut self, code: Code) {
        if let (Some(since), Some(durations)) = (self.since.take(), self.counts.ended.get(code as usize)) {
            durations.observe(since.elapsed());
        }
    }
}

impl Drop for CountedCall {
    fn drop(&mut self) {
        self.end(Code::Cancelled);
    }
}

/// The status codes by number, as Go's gRPC spells them.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
