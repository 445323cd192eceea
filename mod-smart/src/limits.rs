//! The constant and the configurable limits of the consensus.

use std::time::Duration;

/// Most requests in one batch, whatever the configuration says: bounds what a decoder accepts.
pub const BATCH_REQUESTS_MAX: usize = 4096;

/// Most decisions in one catch-up message.
pub const DECISIONS_PER_MESSAGE_MAX: usize = 256;

/// Most bytes of request bodies in one catch-up message or reply to a fetch, unless a single request is larger.
pub const BODIES_PER_MESSAGE_BYTES_MAX: usize = 8 << 20;

/// The most consensus instances that can be configured to run at once (alpha in the thesis). Bounds the size of a
/// STOPDATA message.
pub const INSTANCES_OPEN_MAX: usize = 32;

/// Most bytes of one chunk of a checkpoint's state, the unit of state transfer.
pub const STATE_CHUNK_BYTES: usize = 256 << 10;

/// Most chunks that a checkpoint's state may have, which makes 4 GiB.
pub const STATE_CHUNKS_MAX: usize = 16 << 10;

/// Most outstanding chunk requests during a state transfer.
pub const CHUNKS_ASKED_MAX: usize = 32;

/// Most outstanding chunk requests to one other replica.
pub const CHUNKS_ASKED_PER_HELPER_MAX: usize = 4;

/// Most state chunks sent to one other replica in one [`Limits::fetch_interval`].
pub const CHUNKS_SERVED_MAX: u32 = 64;

/// Most bytes of request bodies, batches and checkpoint manifests sent to one other replica in one
/// [`Limits::fetch_interval`]. Decisions have a separate limit of the same size. A single larger item is still sent.
pub const BODIES_SERVED_BYTES_MAX: usize = 2 * BODIES_PER_MESSAGE_BYTES_MAX;

/// Most retransmissions (proposals, votes, a SYNC) to one other replica in one [`Limits::fetch_interval`]. A
/// retransmission answers a STATUS message, which a replica sends every half second and whenever a regency begins.
pub const REPAIRS_MAX: u32 = 16;

/// How many of each replica's newest checkpoint votes are kept.
pub const CHECKPOINT_VOTES_MAX: usize = 4;

/// How many of its newest checkpoint states a replica keeps for state transfer, besides the newest stable one.
pub const CHECKPOINTS_KEPT_MAX: usize = 2;

/// Most open sessions of one client. Opening a further session ends the oldest.
pub const SESSIONS_MAX: usize = 16;

/// The greatest client session number that is always accepted. Session numbers are start times in microseconds since
/// 1970, so this is the year 2112. Beyond it, a number must be close to the highest session of any evicted client.
pub const SESSION_LEAP_MAX: u64 = 1 << 52;

/// How far a client's session number may exceed [`SESSION_LEAP_MAX`], or the highest session of any evicted client if
/// that is higher: a minute, in microseconds.
pub const SESSION_STEP_MAX: u64 = 60_000_000;

/// Most clients whose sessions the replicated state keeps, unless the [view](crate::View::with_clients_max) says
/// otherwise. A further client evicts the client that has been inactive for the most instances.
pub const CLIENTS_MAX: usize = 1024;

/// The configurable limits of a replica. The defaults are those of `docs/internals/protocol.md#defaults`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Most requests a leader puts in a batch. At most [`BATCH_REQUESTS_MAX`].
    pub batch_requests_max: usize,
    /// Most bytes of request bodies a leader puts in a batch, unless its first request alone is larger.
    pub batch_bytes_max: usize,
    /// Most bytes of request bodies that wait to be ordered.
    pub pending_bytes_max: usize,
    /// Share of `pending_bytes_max` that one client may fill.
    pub client_pending_bytes_max: usize,
    /// The part of `pending_bytes_max` that is reserved for request bodies which a proposal names and this replica must
    /// fetch. Must exceed the largest batch and the largest single request.
    pub fetched_bytes_reserve: usize,
    /// Width of a session's window. A request is admitted only if its sequence number is below the session's lowest
    /// unordered number plus this width.
    pub session_window: u64,
    /// How many consensus instances may be in progress at once (alpha in the thesis).
    pub instances_open_max: u64,
    /// Whether the application gets a batch speculatively as soon as it has a quorum of WRITE votes, before its
    /// decision ([`crate::Action::DeliverTentatively`]).
    pub tentative: bool,
    /// For how many instances beyond those in progress the replica buffers early votes and proposals. Catch-up starts
    /// when a message is half this far ahead, or half a checkpoint interval if that is less. The other half of the
    /// buffer holds what arrives during the catch-up, because nothing retransmits those messages.
    pub instances_early_max: u64,
    /// How long a request waits before the replica announces it to every other replica, including the leader. After
    /// twice as long the replica asks for a leader change (STOP). This is the floor of a timeout that adapts to
    /// measured decision times.
    pub request_timeout: Duration,
    /// The upper limit of the adaptive request timeout.
    pub request_timeout_max: Duration,
    /// A leader never counts as slow while its decisions take up to this long on average. If twice the round trip that
    /// the host measures is longer, that time applies instead.
    pub decision_time: Duration,
    /// A leader is never too slow while an instance takes less than this on average.
    pub pace_floor: Duration,
    /// Over how many instances a leader's time per decision is averaged, to tell whether the leader is too slow.
    pub pace_window: u64,
    /// How often a replica broadcasts its STATUS.
    pub status_interval: Duration,
    /// How long a replica waits for a requested body or decision before it asks another replica.
    pub fetch_interval: Duration,
    /// Decisions between two checkpoints.
    pub checkpoint_interval: u64,
    /// The founding timeout: how long a new group waits for its last members before it begins without them.
    pub founding_timeout: Duration,
    /// The shortest time between two leader changes on behalf of the same replica. A replica that lost its disk needs a
    /// leader change before it may vote again.
    pub readmission_interval: Duration,
    /// The shortest time between two voluntary hand-overs of leadership by the same leader. A hand-over that comes
    /// sooner is ignored.
    pub hand_over_interval: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            batch_requests_max: 400,
            batch_bytes_max: 8 << 20,
            pending_bytes_max: 512 << 20,
            client_pending_bytes_max: 192 << 20,
            fetched_bytes_reserve: 128 << 20,
            session_window: 4096,
            instances_open_max: 1,
            tentative: false,
            instances_early_max: 32,
            request_timeout: Duration::from_millis(400),
            request_timeout_max: Duration::from_secs(10),
            decision_time: Duration::ZERO,
            pace_floor: Duration::from_millis(50),
            pace_window: 16,
            status_interval: Duration::from_millis(500),
            fetch_interval: Duration::from_millis(200),
            checkpoint_interval: 150,
            founding_timeout: Duration::from_secs(3),
            readmission_interval: Duration::from_secs(600),
            hand_over_interval: Duration::from_secs(60),
        }
    }
}
