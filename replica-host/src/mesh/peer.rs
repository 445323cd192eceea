//! The state of one peer: its queue of outgoing frames, its inbound link, and its ban.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::ReplicaId;
use mod_smart::limits::CHUNKS_ASKED_PER_HELPER_MAX;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::counters::LinkCounters;
use super::duplicates::DuplicateDetector;
use super::limits::MeshLimits;
use crate::log::pace::LogPace;
use crate::net::directory::Directory;
use crate::net::framing::COALESCE_BYTES;
use crate::net::outbox::Outbox;

/// The state of one peer, which the outbound and the inbound link with it share.
#[derive(Debug)]
pub(super) struct PeerState {
    pub(super) replica: ReplicaId,
    pub(super) directory: Arc<Directory>,
    pub(super) outbox: Outbox,
    pub(super) meter: LinkCounters,
    /// Rate-limits the log lines about failed dials of this peer.
    pub(super) dial_pace: LogPace,
    /// Rate-limits the log lines about a link that comes up and goes down.
    pub(super) link_pace: LogPace,
    /// Rate-limits the log lines about links that are closed because this peer sent garbage.
    garbage_pace: LogPace,
    /// Rate-limits the log lines about rejected vote keys from this peer.
    pub(super) gossip_pace: LogPace,
    /// Rate-limits the log lines about a setting in which this peer differs.
    pub(super) setting_pace: LogPace,
    /// Rate-limits the warning that a second process seems to run with this peer's keys.
    duplicate_pace: LogPace,
    duplicates: Mutex<DuplicateDetector>,
    /// The peer's quota, in bytes, for messages that are received but not yet processed by the replica.
    pub(super) inflight: Arc<Semaphore>,
    inbound: Mutex<Inbound>,
    /// Counts the links with this peer that came up, in either direction.
    pub(super) up: watch::Sender<u64>,
}

/// The state of the link that a peer has dialled: its current connection, and any ban.
#[derive(Debug, Default)]
struct Inbound {
    /// The token that ends the peer's current inbound link when cancelled. It is also cancelled once that link has
    /// ended by itself.
    current: Option<CancellationToken>,
    banned_until: Option<Instant>,
}

impl PeerState {
    pub(super) fn new(replica: ReplicaId, directory: &Arc<Directory>, limits: &MeshLimits) -> Self {
        Self {
            replica,
            directory: Arc::clone(directory),
            outbox: Outbox::new(limits.queue_bytes_max, limits.queue_frames_max),
            meter: LinkCounters::default(),
            dial_pace: LogPace::default(),
            link_pace: LogPace::default(),
            garbage_pace: LogPace::default(),
            gossip_pace: LogPace::default(),
            setting_pace: LogPace::default(),
            duplicate_pace: LogPace::default(),
            duplicates: Mutex::default(),
            inflight: Arc::new(Semaphore::new(limits.inflight_bytes_max as usize)),
            inbound: Mutex::default(),
            up: watch::Sender::new(0),
        }
    }

    pub(super) fn member(&self) -> Option<u32> {
        self.directory.ids.of(self.replica)
    }

    /// The peer's current addresses, for display.
    pub(super) fn addresses(&self) -> String {
        self.directory.addresses(self.replica)
    }

    /// Signals that a link with this peer has come up.
    pub(super) fn signal_link_up(&self) {
        self.up.send_modify(|links| *links += 1);
    }

    pub(super) fn push(&self, frame: Bytes) {
        // Drop a large frame if an equal one already waits to be sent. A peer behind a slow link asks again while the
        // answer waits, and votes would queue behind all the copies. Comparing with a few frames of the same length is
        // enough: a correct peer awaits several answers of one length only if they are checkpoint chunks.
        if frame.len() > COALESCE_BYTES && self.outbox.holds(&frame, CHUNKS_ASKED_PER_HELPER_MAX) {
            return;
        }
        let dropped = self.outbox.push_evicting_oldest(frame);
        if dropped > 0 {
            self.meter.on_dropped(dropped as u64);
        }
    }

    /// Registers `link` as the peer's only inbound link, and closes an older one. That one belongs to a connection that
    /// broke unnoticed, or to a second process with the peer's keys, which is logged if it repeats.
    pub(super) fn replace_inbound(&self, link: CancellationToken, source: IpAddr) {
        let older = self.inbound.lock().unwrap_or_else(PoisonError::into_inner).current.replace(link);
        self.duplicates().on_inbound(source);
        let Some(older) = older.filter(|older| !older.is_cancelled()) else { return };
        older.cancel();
        self.duplicates().on_replaced();
        let sign = self.duplicates().warning_about_peer();
        if let Some(sign) = sign
            && let Some(held_back) = self.duplicate_pace.due()
        {
            let (replica, member, address) = (self.replica, self.member(), self.addresses());
            tracing::warn!(%replica, member, %address, held_back, "a member may run twice: {sign}");
        }
    }

    pub(super) fn duplicates(&self) -> MutexGuard<'_, DuplicateDetector> {
        self.duplicates.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_banned(&self) -> bool {
        let inbound = self.inbound.lock().unwrap_or_else(PoisonError::into_inner);
        inbound.banned_until.is_some_and(|until| Instant::now() < until)
    }

    /// Closes the peer's inbound link and bans the peer for `penalty`, because it sent what no correct replica sends.
    pub(super) fn reject_garbage(&self, reason: &'static str, why: &str, penalty: Duration) {
        self.meter.on_reject(reason);
        let mut inbound = self.inbound.lock().unwrap_or_else(PoisonError::into_inner);
        inbound.banned_until = Some(Instant::now() + penalty);
        if let Some(link) = inbound.current.take() {
            link.cancel();
        }
        drop(inbound);
        if let Some(held_back) = self.garbage_pace.due() {
            let (replica, member, address) = (self.replica, self.member(), self.addresses());
            tracing::warn!(%replica, member, %address, held_back, "closed a link that carried garbage: {why}");
        }
    }
}
