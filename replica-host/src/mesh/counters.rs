//! The counters of the links with one peer.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::Serialize;

use mod_smart::ReplicaId;

use super::round_trips::RoundTrips;
use crate::histogram::{Distribution, Histogram};
use crate::net::outbox::Outbox;

/// Figures of the links with one peer since the mesh was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PeerCounters {
    /// The peer's replica number.
    pub replica: u16,
    /// The address at which the peer is dialled.
    pub address: String,
    /// Is the outbound link up?
    pub connected: bool,
    /// Is the inbound link up?
    pub heard: bool,
    /// Outbound links that came up.
    pub links: u64,
    /// Failed attempts to dial the peer, refusals included.
    pub dials_failed: u64,
    /// Consensus frames written.
    pub frames_out: u64,
    /// Bytes of consensus frames written.
    pub bytes_out: u64,
    /// Consensus frames read.
    pub frames_in: u64,
    /// Bytes of consensus frames read.
    pub bytes_in: u64,
    /// Outgoing frames that were dropped unsent: because the queue was full, or because the link was down for too long.
    pub dropped: u64,
    /// Bytes that wait to be sent.
    pub queued_bytes: u64,
    /// Frames that wait to be sent.
    pub queued_frames: u64,
    /// The most frames that may wait to be sent.
    pub queued_frames_max: u64,
    /// How long each write of consensus frames took.
    #[serde(skip)]
    pub write_time: Distribution,
    /// How many frames of the peer were rejected, by reason.
    pub rejects: BTreeMap<&'static str, u64>,
    /// Why the peer refused the latest attempt to dial it, if it did.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
}

impl PeerCounters {
    /// Are the links up in both directions?
    #[must_use]
    pub const fn is_linked(&self) -> bool {
        self.connected && self.heard
    }
}

/// The live counters of the links with one peer.
#[derive(Debug, Default)]
pub(super) struct LinkCounters {
    connected: AtomicBool,
    heard: AtomicU64,
    links: AtomicU64,
    dials_failed: AtomicU64,
    frames_out: AtomicU64,
    bytes_out: AtomicU64,
    frames_in: AtomicU64,
    bytes_in: AtomicU64,
    dropped: AtomicU64,
    write_time: Histogram,
    rejects: Mutex<BTreeMap<&'static str, u64>>,
    refused: Mutex<Option<String>>,
    round_trips: Mutex<RoundTrips>,
}

impl LinkCounters {
    pub(super) fn on_connected(&self) {
        self.connected.store(true, Ordering::Relaxed);
        *self.refused.lock().unwrap_or_else(PoisonError::into_inner) = None;
        add(&self.links, 1);
    }

    pub(super) fn on_disconnected(&self) {
        self.connected.store(false, Ordering::Relaxed);
        *self.round_trips() = RoundTrips::default();
    }

    pub(super) fn round_trips(&self) -> MutexGuard<'_, RoundTrips> {
        self.round_trips.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn on_dial_failed(&self, refusal: Option<String>) {
        *self.refused.lock().unwrap_or_else(PoisonError::into_inner) = refusal;
        add(&self.dials_failed, 1);
    }

    /// Counts an inbound link. A flag would not do, because a new link begins before the one that it replaces has
    /// ended.
    pub(super) fn on_inbound(&self) {
        add(&self.heard, 1);
    }

    pub(super) fn on_inbound_end(&self) {
        self.heard.fetch_sub(1, Ordering::Relaxed);
    }

    /// Is an inbound link up?
    pub(super) fn is_heard(&self) -> bool {
        self.heard.load(Ordering::Relaxed) > 0
    }

    pub(super) fn on_sent(&self, frames: u64, bytes: u64, took: Duration) {
        self.write_time.observe(took);
        add(&self.frames_out, frames);
        add(&self.bytes_out, bytes);
    }

    pub(super) fn on_received(&self, bytes: u64) {
        add(&self.frames_in, 1);
        add(&self.bytes_in, bytes);
    }

    pub(super) fn on_dropped(&self, frames: u64) {
        add(&self.dropped, frames);
    }

    pub(super) fn on_reject(&self, reason: &'static str) {
        *self.rejects.lock().unwrap_or_else(PoisonError::into_inner).entry(reason).or_default() += 1;
    }

    pub(super) fn counters(&self, replica: ReplicaId, address: String, outbox: &Outbox) -> PeerCounters {
        let (queued_frames, queued_frames_max) = outbox.occupancy();
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        PeerCounters {
            replica: replica.0,
            address,
            connected: self.connected.load(Ordering::Relaxed),
            heard: self.is_heard(),
            links: read(&self.links),
            dials_failed: read(&self.dials_failed),
            frames_out: read(&self.frames_out),
            bytes_out: read(&self.bytes_out),
            frames_in: read(&self.frames_in),
            bytes_in: read(&self.bytes_in),
            dropped: read(&self.dropped),
            queued_bytes: outbox.bytes() as u64,
            queued_frames: queued_frames as u64,
            queued_frames_max: queued_frames_max as u64,
            write_time: self.write_time.read(),
            rejects: self.rejects.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            refused: self.refused.lock().unwrap_or_else(PoisonError::into_inner).clone(),
        }
    }
}

fn add(counter: &AtomicU64, value: u64) {
    counter.fetch_add(value, Ordering::Relaxed);
}
