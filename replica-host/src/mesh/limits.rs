//! The limits of the mesh.

use std::time::Duration;

/// Bounds and timeouts of the links of one mesh. The defaults are for production; tests shorten them.
#[derive(Clone, Debug)]
pub struct MeshLimits {
    /// Bytes that may wait to be sent to one peer; a single larger frame is taken alone.
    pub queue_bytes_max: usize,
    /// Frames that may wait to be sent to one peer.
    pub queue_frames_max: usize,
    /// The most bytes of one peer's messages that are received but not yet processed by the replica. A larger message
    /// counts as this many.
    pub inflight_bytes_max: u32,
    /// The most messages of one peer that are received but not yet processed by the replica.
    pub inflight_frames_max: u32,
    /// The wait before a peer is dialled again, at first.
    pub redial_min: Duration,
    /// The wait before a peer is dialled again, at most.
    pub redial_max: Duration,
    /// The longest wait before a peer is dialled again while its link to us is up. The peer is running then, so our
    /// dial will probably succeed soon.
    pub redial_heard_max: Duration,
    /// How long a link must have been up for the back-off to be reset.
    pub steady_after: Duration,
    /// After a link was down this long, its queued frames are dropped as outdated. The consensus resends what matters
    /// on [`super::MeshEvent::Connected`].
    pub outdated_after: Duration,
    /// How often the dialer asks whether the other side is still there.
    pub ping_interval: Duration,
    /// How long the other side may be silent, and how long a write may stall.
    pub silence_max: Duration,
    /// How long a peer's connections are refused after it has sent a malformed frame or message.
    pub penalty: Duration,
}

impl Default for MeshLimits {
    fn default() -> Self {
        Self {
            queue_bytes_max: 64 << 20,
            queue_frames_max: 1 << 16,
            inflight_bytes_max: 32 << 20,
            inflight_frames_max: 4096,
            redial_min: Duration::from_millis(50),
            redial_max: Duration::from_secs(2),
            redial_heard_max: Duration::from_millis(200),
            steady_after: Duration::from_secs(10),
            outdated_after: Duration::from_secs(2),
            ping_interval: Duration::from_secs(3),
            silence_max: Duration::from_secs(15),
            penalty: Duration::from_secs(1),
        }
    }
}

impl MeshLimits {
    /// How much of `inflight_bytes_max` a message takes: its size, but at least so much that the number of messages is
    /// bounded as well.
    pub(super) fn charge(&self, bytes: usize) -> u32 {
        let bytes_min = self.inflight_bytes_max.div_ceil(self.inflight_frames_max.max(1)).max(1);
        u32::try_from(bytes).unwrap_or(u32::MAX).clamp(bytes_min, self.inflight_bytes_max.max(bytes_min))
    }

    /// The capacity of the mesh's event queue. It holds all messages that the peers may have in flight, so that one
    /// peer never waits for another.
    pub(super) fn events_max(&self, peers: usize) -> usize {
        (self.inflight_frames_max as usize + LINK_EVENTS_MAX) * peers.max(1)
    }

    /// The timeout of writing this many bytes. A slow link is fine, a stalled one is not.
    pub(super) fn write_time_max(&self, bytes: usize) -> Duration {
        self.silence_max + Duration::from_secs((bytes / BYTES_PER_SECOND_MIN) as u64)
    }
}

/// The slots of the event queue that each peer gets for its `Connected` and `Disconnected` events, in addition to those
/// for its messages.
const LINK_EVENTS_MAX: usize = 64;

/// The throughput of the slowest usable link, from which write timeouts are computed.
const BYTES_PER_SECOND_MIN: usize = 64 << 10;

/// The most inbound connections with one TLS key that have not sent their Hello yet: more than the groups that two
/// nodes share, and too few to crowd out other peers.
pub(super) const GREETINGS_PER_KEY_MAX: usize = 16;

/// How long the other side has for its Hello.
pub(super) const HELLO_TIME_MAX: Duration = Duration::from_secs(5);

/// The pause in reading after a refused vote key or a control message, which slows down a flood of them.
pub(super) const READ_PAUSE: Duration = Duration::from_millis(1);

/// The timeout for sending a refused dialer the reason of the refusal.
pub(super) const REFUSAL_TIME_MAX: Duration = Duration::from_secs(1);
