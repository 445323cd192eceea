//! The limits of the Broadcast client and of the load that it generates.

use std::time::Duration;

/// The most unanswered envelopes on one Broadcast stream. The server has its own limit on how far it reads ahead.
pub const STREAM_OUTSTANDING_MAX: usize = 4096;

/// The most envelopes that a load may have submitted but not yet seen in a block. Beyond it, envelopes are skipped and
/// counted.
pub const OUTSTANDING_MAX: usize = 200_000;

/// How many delivered envelopes are remembered, to detect one that is delivered twice.
pub(super) const DELIVERED_REMEMBERED_MAX: usize = 200_000;

/// How long a Broadcast stream of a load waits before it connects again.
pub(super) const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// The upper bound of a latency histogram; longer latencies count as this.
pub const LATENCY_MAX: Duration = Duration::from_secs(600);

/// The largest answer to a single call, which holds a status and a line of text.
pub(super) const ANSWER_BYTES_MAX: usize = 1 << 20;
