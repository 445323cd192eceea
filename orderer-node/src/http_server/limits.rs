//! The timeouts and the connection limit of an HTTP server.

use std::time::Duration;

/// The timeouts and the connection limit of one HTTP server.
#[derive(Clone, Copy, Debug)]
pub struct HttpLimits {
    /// Connections that may be open at once. Further clients wait.
    pub connections_max: usize,
    /// How long a request's headers may take to arrive, and how long a connection may be idle between requests.
    pub read_time_max: Duration,
    /// How long a request may take from the arrival of its headers to the end of its answer.
    pub write_time_max: Duration,
    /// How long requests in progress may still take once the server shuts down.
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
