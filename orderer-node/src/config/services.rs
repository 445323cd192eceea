//! The settings of the services around ordering: administration, operations, metrics, gRPC.
//!
//! They are plain data with Fabric's defaults (fabric-channel/CONTRACT.md#orderer-settings).

use std::time::Duration;

/// How requests of clients are authenticated.
pub use frontend_shim::admission::authentication::Authentication;
use frontend_shim::api::service::StreamLimits;

use super::{ListenAddress, TlsFiles};

/// An HTTP listener, for fabric-channel/CONTRACT.md#participation-api or
/// fabric-channel/CONTRACT.md#operations-endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpListener {
    pub address: ListenAddress,
    /// `None` for plain HTTP.
    pub tls: Option<TlsFiles>,
}

/// Where metrics are published.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum MetricsProvider {
    #[default]
    Disabled,
    /// At `/metrics` of the operations listener.
    Prometheus,
    /// Pushed to a statsd server.
    Statsd(Statsd),
}

/// A statsd server and what is sent to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statsd {
    pub network: StatsdNetwork,
    pub address: ListenAddress,
    /// Time between two reports.
    pub write_interval: Duration,
    /// The prefix of every metric's name. May be empty.
    pub prefix: String,
}

/// The transport of statsd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatsdNetwork {
    /// One datagram per report.
    Udp,
    /// One connection.
    Tcp,
}

/// The channel participation API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Participation {
    /// Whether the API is served. If not, every call is answered with 503.
    pub enabled: bool,
    /// Bytes in the body of one request.
    pub max_request_body_size: usize,
}

impl Default for Participation {
    fn default() -> Self {
        Self { enabled: true, max_request_body_size: 1 << 20 }
    }
}

/// Bounds of the gRPC listener (fabric-channel/CONTRACT.md#transport).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrpcLimits {
    /// Bytes in one message from a client.
    pub max_recv_message_size: usize,
    /// Bytes in one message to a client.
    pub max_send_message_size: usize,
    /// Time in which a connection must have finished its handshake.
    pub connection_timeout: Duration,
    /// When idle connections are pinged.
    pub keepalive: Keepalive,
    /// How many streams are served at a time.
    pub streams: StreamLimits,
}

impl Default for GrpcLimits {
    fn default() -> Self {
        Self {
            max_recv_message_size: 100 << 20,
            max_send_message_size: 100 << 20,
            connection_timeout: Duration::from_secs(5),
            keepalive: Keepalive::default(),
            streams: StreamLimits::default(),
        }
    }
}

/// Pings of HTTP/2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keepalive {
    /// Idle time after which the server pings the client.
    pub server_interval: Duration,
    /// How long the server waits for the answer to a ping.
    pub server_timeout: Duration,
}

impl Default for Keepalive {
    fn default() -> Self {
        Self { server_interval: Duration::from_secs(2 * 60 * 60), server_timeout: Duration::from_secs(20) }
    }
}

/// Bounds on how fast authenticated clients may send envelopes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Throttling {
    /// Envelopes per second of all clients together; 0 is no bound.
    pub rate: u32,
    /// Idle time after which a client no longer has a share of the rate.
    pub inactivity_timeout: Duration,
}

impl Default for Throttling {
    fn default() -> Self {
        Self { rate: 0, inactivity_timeout: Duration::from_secs(5) }
    }
}

/// How long before a certificate expires the warning begins.
pub(crate) const CERTIFICATE_EXPIRY_WARNING: Duration = Duration::from_secs(7 * 24 * 60 * 60);
