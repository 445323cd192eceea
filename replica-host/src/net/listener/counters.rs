//! Counts the outcomes of a listener's connections.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;

/// The outcomes of a listener's connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ListenerCounters {
    /// Connections handed to an acceptor.
    pub accepted: u64,
    /// Handshakes that failed.
    pub handshakes_failed: u64,
    /// Handshakes that took too long.
    pub handshakes_timed_out: u64,
    /// Handshakes evicted by newer ones.
    pub handshakes_displaced: u64,
    /// Connections of the mesh or frontend protocol that were closed because the client presented no certificate.
    pub without_certificate: u64,
    /// Connections of a protocol that this listener does not serve.
    pub not_served: u64,
    /// Connections that were refused because their protocol had too many open ones.
    pub overloaded: u64,
    /// Open connections that were closed to make room for new ones.
    pub connections_displaced: u64,
}

#[derive(Debug, Default)]
pub(super) struct LiveCounters {
    pub(super) accepted: AtomicU64,
    pub(super) handshakes_failed: AtomicU64,
    pub(super) anonymous_handshakes: AtomicU64,
    pub(super) handshakes_timed_out: AtomicU64,
    pub(super) handshakes_displaced: AtomicU64,
    pub(super) without_certificate: AtomicU64,
    pub(super) not_served: AtomicU64,
    pub(super) overloaded: AtomicU64,
    pub(super) connections_displaced: AtomicU64,
}

impl LiveCounters {
    pub(super) fn counters(&self) -> ListenerCounters {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        ListenerCounters {
            accepted: read(&self.accepted),
            handshakes_failed: read(&self.handshakes_failed),
            handshakes_timed_out: read(&self.handshakes_timed_out),
            handshakes_displaced: read(&self.handshakes_displaced),
            without_certificate: read(&self.without_certificate),
            not_served: read(&self.not_served),
            overloaded: read(&self.overloaded),
            connections_displaced: read(&self.connections_displaced),
        }
    }
}

pub(super) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
