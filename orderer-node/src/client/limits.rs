//! The limits of the client.

use std::time::Duration;

/// Unanswered envelopes on one Broadcast stream. The server bounds its read-ahead separately.
pub const STREAM_OUTSTANDING_MAX: usize = 4096;

/// Envelopes submitted but not yet delivered. Further ones that fall due are skipped and counted.
pub const OUTSTANDING_MAX: usize = 200_000;

/// Delivered envelopes that are remembered to detect duplicates.
pub(super) const DELIVERED_REMEMBERED_MAX: usize = 200_000;

/// How long a lane waits before it connects again.
pub(super) const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// The upper bound of a latency histogram; longer latencies count as this.
pub const LATENCY_MAX: Duration = Duration::from_secs(600);

/// The largest answer to a single call, which holds a status and a line of text.
pub(super) const ANSWER_BYTES_MAX: usize = 1 << 20;
