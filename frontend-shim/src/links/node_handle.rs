//! The handle through which the frontend sends to one node.
//!
//! Frames are accepted only during a session. So frames for an old session never leak into the next one. A new session
//! begins by sending the node whatever it lacks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use frontend_client::limits::{OUTBOX_BYTES_MAX, OUTBOX_FRAMES_MAX};
use frontend_client::link::{Link, Observation};
use frontend_client::misbehaviour::Misbehaviour;
use mod_smart::ReplicaId;
use replica_host::log::pace::LogPace;
use replica_host::net::outbox::Outbox;
use tokio::sync::Notify;

use crate::links::counters::NodeRecord;
use crate::links::frame::{HEARTBEATS_WANTED, ToNode};

#[derive(Debug)]
pub(crate) struct NodeHandle {
    pub(crate) replica: ReplicaId,
    pub(crate) record: NodeRecord,
    outbox: ArcSwapOption<Outbox>,
    up_signal: Notify,
    /// Rate-limits the log lines about a session that begins.
    pub(crate) session_pace: LogPace,
    has_sent_bytes: AtomicBool,
    /// The bytes received from the node in all sessions.
    received_bytes: AtomicU64,
    /// Whether heartbeats have been requested in this session. `has_heartbeat` says whether the first has come.
    are_heartbeats_requested: AtomicBool,
    has_heartbeat: AtomicBool,
    /// Whether the node is connected, but has sent neither a heartbeat nor anything else for some seconds.
    pub(crate) are_heartbeats_missing: AtomicBool,
    /// Whether the node has said in this session that it takes the messages by which frontends avoid submitting an
    /// envelope twice.
    cooperates: AtomicBool,
    is_in_process: AtomicBool,
    /// The TLS client key that the node has reported as its own.
    client_key: ArcSwapOption<Bytes>,
}

/// A frame was not queued for a node, because there is no session with it or its queue is full.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node takes no more now")]
pub(crate) struct NotSent;

impl NodeHandle {
    /// Creates the handle of a node, initially without a session.
    #[must_use]
    pub(crate) fn new(replica: ReplicaId, name: String) -> Self {
        Self {
            replica,
            record: NodeRecord::new(replica, name),
            outbox: ArcSwapOption::empty(),
            up_signal: Notify::new(),
            session_pace: LogPace::default(),
            has_sent_bytes: AtomicBool::new(false),
            received_bytes: AtomicU64::new(0),
            are_heartbeats_requested: AtomicBool::new(false),
            has_heartbeat: AtomicBool::new(false),
            are_heartbeats_missing: AtomicBool::new(false),
            cooperates: AtomicBool::new(false),
            is_in_process: AtomicBool::new(false),
            client_key: ArcSwapOption::empty(),
        }
    }

    #[must_use]
    pub(crate) fn is_connected(&self) -> bool {
        self.record.connected.load(Ordering::Relaxed)
    }

    /// Queues a frame for sending to the node. Does not wait.
    pub(crate) fn send(&self, frame: Bytes) -> Result<(), NotSent> {
        // Ask for heartbeats before sending a large frame. Pings queue behind it, so on a slow link the node would seem
        // silent.
        if frame.len() > LARGE_FRAME_BYTES {
            self.ask_for_heartbeats();
        }
        let outbox = self.outbox.load();
        outbox.as_ref().ok_or(NotSent)?.push(frame).map_err(|_| NotSent)
    }

    /// Records that bytes have arrived from the node, which is a sign of life.
    pub(crate) fn on_bytes_received(&self, bytes: usize) {
        self.has_sent_bytes.store(true, Ordering::Relaxed);
        self.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn on_cooperates(&self) {
        self.cooperates.store(true, Ordering::Relaxed);
    }

    pub(crate) fn cooperates(&self) -> bool {
        self.cooperates.load(Ordering::Relaxed)
    }

    pub(crate) fn note_in_process(&self) {
        self.is_in_process.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_in_process(&self) -> bool {
        self.is_in_process.load(Ordering::Relaxed)
    }

    /// Records the TLS client key that the node reports. An empty key means that it reports none.
    pub(crate) fn note_client_key(&self, key: &Bytes) {
        self.client_key.store((!key.is_empty()).then(|| Arc::new(key.clone())));
    }

    pub(crate) fn client_key(&self) -> Option<Bytes> {
        self.client_key.load().as_deref().cloned()
    }

    pub(crate) fn on_heartbeat(&self) {
        self.has_heartbeat.store(true, Ordering::Relaxed);
    }

    /// Asks the node to send heartbeats, unless it has been asked in this session already.
    pub(crate) fn ask_for_heartbeats(&self) {
        if !self.are_heartbeats_requested.swap(true, Ordering::Relaxed)
            && self.send(ToNode::Ping(HEARTBEATS_WANTED).encode()).is_err()
        {
            self.are_heartbeats_requested.store(false, Ordering::Relaxed);
        }
    }

    /// Whether a node that sends heartbeats has been silent since the last call. False for any other node, whose
    /// silence may be due to load.
    pub(crate) fn take_missed_heartbeat(&self) -> bool {
        !self.has_sent_bytes.swap(false, Ordering::Relaxed) && self.has_heartbeat.load(Ordering::Relaxed)
    }

    /// Signals that the node is up, so that its link reconnects at once. One signal is stored until the link waits, so
    /// a stale signal can cause one early attempt.
    pub(crate) fn signal_up(&self) {
        self.up_signal.notify_one();
    }

    /// Waits for a sign that the node is up.
    pub(crate) async fn wait_until_up(&self) {
        self.up_signal.notified().await;
    }

    /// Starts a session, and returns its queue of outgoing frames, which the caller writes to the connection.
    pub(crate) fn open(&self) -> Arc<Outbox> {
        let outbox = Arc::new(Outbox::new(OUTBOX_BYTES_MAX, OUTBOX_FRAMES_MAX));
        self.outbox.store(Some(outbox.clone()));
        self.are_heartbeats_requested.store(false, Ordering::Relaxed);
        self.record.connected.store(true, Ordering::Relaxed);
        self.record.sessions.fetch_add(1, Ordering::Relaxed);
        outbox
    }

    pub(crate) fn close(&self) {
        self.outbox.store(None);
        self.client_key.store(None);
        self.has_heartbeat.store(false, Ordering::Relaxed);
        self.cooperates.store(false, Ordering::Relaxed);
        self.record.connected.store(false, Ordering::Relaxed);
    }
}

impl Link for NodeHandle {
    fn frame(request: &Bytes) -> Bytes {
        ToNode::Submit(request.clone()).encode()
    }

    fn send(&self, frame: Bytes) -> bool {
        self.send(frame).is_ok()
    }

    fn observe(&self, what: Observation) {
        match what {
            Observation::Held => _ = self.record.held.fetch_add(1, Ordering::Relaxed),
            Observation::Overloaded => _ = self.record.overloaded.fetch_add(1, Ordering::Relaxed),
            Observation::Lagging(is_lagging) => self.record.lagging.store(is_lagging, Ordering::Relaxed),
            Observation::Garbage(what) => self.record.complain(Misbehaviour::Garbage, &what),
        }
    }
}

/// Frames above this size make the frontend ask for heartbeats: they need more than four seconds on the slowest usable
/// link.
const LARGE_FRAME_BYTES: usize = 256 << 10;
