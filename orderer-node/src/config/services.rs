//! The settings of the services around ordering: administration, operations, metrics, gRPC, and their TLS files.
//!
//! They are plain data with Fabric's defaults (fabric-channel/CONTRACT.md#orderer-settings).

use std::path::PathBuf;
use std::time::Duration;

pub use frontend_shim::admission::authentication::Authentication;
use frontend_shim::api::service::StreamLimits;

use super::listen_address::ListenAddress;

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
    /// UDP datagrams.
    Udp,
    /// One TCP connection, which is kept open.
    Tcp,
}

/// The channel participation API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Participation {
    /// The most bytes in the body of one request.
    pub max_request_body_size: usize,
}

impl Default for Participation {
    fn default() -> Self {
        Self { max_request_body_size: ADMIN_BODY_BYTES_MAX }
    }
}

/// The default of `ChannelParticipation.MaxRequestBodySize`.
const ADMIN_BODY_BYTES_MAX: usize = 1 << 20;

/// Bounds of the gRPC listener (fabric-channel/CONTRACT.md#transport).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrpcLimits {
    /// The most bytes in one message from a client.
    pub max_recv_message_size: usize,
    /// The most bytes in one message to a client.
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

/// When the gRPC server pings idle HTTP/2 connections, and how long it waits for the answer.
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
    /// The most envelopes per second from all clients together. 0 means no limit.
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

/// A certificate chain in PEM and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, followed by intermediates if there are any.
    pub certificate: PathBuf,
    /// The certificate's private key, in PKCS#8 or SEC 1.
    pub key: PathBuf,
}

/// The TLS settings of one listener (fabric-channel/CONTRACT.md#transport).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The server's certificate and key.
    pub server: CertificateFiles,
    /// Whether clients must show a certificate that chains to an accepted authority.
    pub client_auth_required: bool,
    /// Authorities accepted besides those of the channels' organisations; PEM files.
    pub client_root_cas: Vec<PathBuf>,
    /// A client certificate is also accepted if it was valid this long ago.
    pub time_shift: Duration,
}
