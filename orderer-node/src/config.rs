//! The configuration of a node, in two stages: what was written, then what it means ([`Resolved`]).
//!
//! [`Config`] reads the TOML form of the `orderer-node` program, and [`orderer_yaml`] reads Fabric's form.
//!
//! Every error in the file itself is reported before the first socket opens: an unknown key with its line and the
//! nearest known key, an invalid value, settings that contradict each other. Relative paths are relative to the file.
//! The modules that use the paths read what they point at.

mod common;
mod group_life;
mod listen_address;
mod needed_files;
pub mod orderer_yaml;
pub mod sections;
mod services;
pub(crate) mod toml_file;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use blockcutter::Verification;
use frontend_shim::identity::token::TokenSettings;
use mod_smart::Limits;
use replica_host::journal::Durability;
use replica_host::settings::GroupSettings;

pub use self::group_life::GroupLife;
pub use self::listen_address::{ListenAddress, NotAnAddress, ResolveError};
pub(crate) use self::services::CERTIFICATE_EXPIRY_WARNING;
pub use self::services::{
    Authentication, GrpcLimits, HttpListener, Keepalive, MetricsProvider, Participation, Statsd, StatsdNetwork,
    Throttling,
};
pub use self::toml_file::{Config, ConfigError};

/// What was configured: every path absolute or relative to the working directory, every address parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    /// Where clients, peers and (without `[cluster]`) other nodes connect.
    pub listen_address: ListenAddress,
    /// TLS of that listener; without it the listener speaks gRPC in the clear and nothing else.
    pub tls: Option<TlsFiles>,
    /// A listener of its own for other nodes and frontends.
    pub cluster: Option<ClusterListen>,
    /// The certificate and key shown to nodes that connect to this one: those of the listener for nodes.
    pub mesh_identity: Option<CertificateFiles>,
    /// The certificate and key shown when this node connects to another; there if and only if `mesh_identity` is, and
    /// mostly the same.
    pub mesh_client_identity: Option<CertificateFiles>,
    /// The local MSP folder and its MSP ID.
    pub msp: LocalMspFiles,
    /// The PKCS#11 token that holds the signing key. With one, `msp.keystore` need not exist.
    pub token: Option<TokenSettings>,
    /// Ledgers, checkpoints and, without `journal_dir`, journals live below this folder.
    pub data_dir: PathBuf,
    /// Where journals live instead; a faster disk, for example.
    pub journal_dir: Option<PathBuf>,
    /// Whether the journal waits for the disk.
    pub durability: Durability,
    /// How far the node relies on frontends.
    pub verification: Verification,
    /// Genesis blocks of the channels to join at start.
    pub channels: Vec<PathBuf>,
    /// Address overrides: the `host:port` in the channels' configurations, and the one to dial instead.
    pub addresses: BTreeMap<String, String>,
    /// Limits of the protocol. [`Resolved::group_settings`] wins where both have a value.
    pub limits: Limits,
    /// What the members of a group share besides the channels' configurations.
    pub group_settings: GroupSettings,
    /// To which level groups may rise, and when they end.
    pub group_life: GroupLife,
    /// Unix sockets to serve on.
    pub sockets: Sockets,
    /// Whether this process also runs a frontend: Broadcast and Deliver on its own listener.
    pub embedded_frontend: bool,
    /// Whether the process reports the processor time of each stage.
    pub stage_times: bool,
    /// Whether every entry to a stage is timed, not one of many.
    pub stage_times_exact: bool,
    /// The channel participation API.
    pub admin: Option<HttpListener>,
    /// Health, metrics, the log levels and the version.
    pub operations: Option<HttpListener>,
    /// Where metrics are published.
    pub metrics: MetricsProvider,
    /// What the channel participation API may do.
    pub participation: Participation,
    /// How requests of clients are authenticated.
    pub authentication: Authentication,
    /// Bounds of the gRPC listener.
    pub grpc: GrpcLimits,
    /// The most client connections that are open at a time.
    pub connections_max: usize,
    /// Bounds on how fast clients may send.
    pub throttling: Throttling,
    /// How long before a certificate of this node expires the warning begins.
    pub certificate_expiry_warning: Duration,
    /// What to log: in the syntax of `tracing-subscriber`'s `EnvFilter` if it comes from TOML, in Fabric's
    /// ([`crate::operations::logging`]) if it comes from `orderer.yaml`.
    pub log: String,
    /// How a line of the log looks, as [`crate::operations::logging`] says; empty for Fabric's own shape.
    pub log_format: String,
}

/// A certificate chain in PEM and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, followed by intermediates if there are any.
    pub certificate: PathBuf,
    /// Its private key, PKCS#8 or SEC 1.
    pub key: PathBuf,
}

/// TLS of the listener for clients (fabric-channel/CONTRACT.md#transport).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// What the server shows.
    pub server: CertificateFiles,
    /// Whether clients must show a certificate that chains to an accepted authority.
    pub client_auth_required: bool,
    /// Authorities accepted besides those of the channels' organisations; PEM files.
    pub client_root_cas: Vec<PathBuf>,
    /// A client certificate that was valid this long ago is accepted too.
    pub time_shift: Duration,
}

/// The separate listener for nodes and frontends. Always TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterListen {
    /// Where it listens.
    pub listen_address: ListenAddress,
}

/// The local MSP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalMspFiles {
    /// The folder, laid out as in fabric-channel/CONTRACT.md#local-msp.
    pub dir: PathBuf,
    /// Where the private key is looked for; `keystore/` in that folder unless the configuration says otherwise.
    pub keystore: PathBuf,
    /// The MSP ID of the organisation that owns the node.
    pub id: String,
}

/// Unix sockets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sockets {
    /// Broadcast and Deliver for programs on the same machine.
    pub broadcast: Option<PathBuf>,
    /// HTTP with `/status` and `/healthz`.
    pub status: Option<PathBuf>,
}

/// Why a program that does not ask for the settings of the audit log refuses to start with them.
const NO_AUDIT_LOG: &str = "is set, but this program keeps no audit log";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
