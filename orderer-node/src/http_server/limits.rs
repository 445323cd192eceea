//! The bounds of an HTTP server in time and connections.

use std::time::Duration;

/// Bounds of one server.
#[derive(Clone, Copy, Debug)]
pub struct HttpLimits {
    /// Connections that may be open at once. Further clients wait.
    pub connections_max: usize,
    /// How long the head of a request may take to arrive, or the next request on an open connection.
    pub read_time_max: Duration,
    /// How long a request may take from its head to the end of its answer.
    pub write_time_max: Duration,
    /// How long requests that are being answered have left when the server stops.
    pub stop_time_max: Duration,
}

impl Default for HttpLimits {
    fn default() -> Self {
        Self {
            connections_max: 256,
            read_time_max: READ_TIME_MAX,
            write_time_max: Duration::from_secs(120),
            stop_time_max: Duration::from_secs(5),
        }
    }
}

/// How long a request may take to arrive (fabric-channel/CONTRACT.md#participation-api).
pub(super) const READ_TIME_MAX: Duration = Duration::from_secs(10);
