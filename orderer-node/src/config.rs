//! The settings of a node or a standalone frontend, from Fabric's `orderer.yaml` and `ORDERER_*` variables
//! (fabric-channel/CONTRACT.md#orderer-settings).
//!
//! Reading has two stages: `collect` gathers what was written, and `resolve` turns that into a [`Config`]. Every
//! mistake in the settings is reported before the first socket opens. Our own keys are in one added section, `BFT`.
//!
//! * Keys are found whatever their case; values are durations, sizes, booleans and lists as Go and Fabric write them.
//! * A relative path is relative to the folder of the file. Where Fabric starts at the working directory, what exists
//!   there is found too.
//! * An unknown key or variable is logged once and ignored, an impossible value is an error that names where it was
//!   written.
//! * Known keys that mean nothing here are listed in one line for each reason.
//!
//! Where this differs from Fabric, the reasons are these. An unknown key is only a warning, because the files of Fabric
//! 1.4 to 3.1 differ in just such keys. No port opens unless it is configured. `ChannelParticipation.Enabled: false` is
//! ignored, because the sample file of 2.5 has it and the API is the way to join channels. Ambiguous values are
//! refused, because Fabric's reading of them is rarely what was meant. A throttled client is its public key, because
//! anybody can state another's key identifier, and `cryptogen` writes none.

mod bccsp;
mod cluster;
mod collect;
mod environment;
mod error;
mod group_life;
mod journals;
mod keys;
mod listen_address;
mod listeners;
mod load;
mod needed_files;
mod notice;
mod ordering;
mod paths;
mod resolve;
mod services;
mod settings;
#[cfg(test)]
mod tests;
mod write;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use blockcutter::Verification;
use frontend_shim::audit::AuditSettings;
use frontend_shim::identity::local_msp::{KeyError, LocalMsp};
use frontend_shim::identity::token::TokenSettings;
use frontend_shim::traces::TraceSettings;
use mod_smart::Limits;
use replica_host::journal::Durability;
use replica_host::settings::GroupSettings;
use replica_host::stages;

pub use self::environment::Environment;
pub use self::error::{ConfigError, SettingSource};
pub use self::group_life::GroupLife;
pub(crate) use self::journals::{
    FabricFolders, JournalMove, RECORD as JOURNAL_RECORD, fabrics_logs, group_folders, holds_fabrics_log,
    holds_fabrics_snapshots, holds_journals, is_group_name, is_same_folder, recorded as recorded_journal_dir,
    two_places,
};
pub use self::listen_address::{ListenAddress, NotAnAddress, ResolveError};
pub use self::listeners::{ClientListener, ListenOn};
pub use self::load::{Loaded, Program, load, load_file, load_for, parse};
pub use self::notice::{Notice, Weight};
pub(crate) use self::services::CERTIFICATE_EXPIRY_WARNING;
pub use self::services::{
    Authentication, GrpcLimits, HttpListener, Keepalive, MetricsProvider, Participation, Statsd, StatsdNetwork,
    Throttling,
};
pub use self::write::SettingsFile;

/// The settings in force. Every path is absolute or relative to the working directory, and every address is parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Where clients and peers connect. Other nodes connect here too, unless `cluster` is set.
    pub listen_address: ListenAddress,
    /// The TLS settings for `listen_address`. Without TLS, that listener serves only plaintext gRPC.
    pub tls: Option<TlsFiles>,
    /// A separate listener for other nodes and frontends.
    pub cluster: Option<ClusterListen>,
    /// The server certificate and key of the listener to which other nodes connect.
    pub mesh_identity: CertificateFiles,
    /// The client certificate and key with which this process dials nodes. Defaults to `mesh_identity`.
    pub mesh_client_identity: CertificateFiles,
    /// Where a standalone frontend serves clients, in place of `listen_address`.
    pub listeners: Vec<ClientListener>,
    /// The local MSP folder and its MSP ID.
    pub msp: LocalMspFiles,
    /// The PKCS#11 token that holds the signing key. With one, `msp.keystore` need not exist.
    pub token: Option<TokenSettings>,
    /// Ledgers, checkpoints and, without `journal_dir`, journals live below this folder.
    pub data_dir: PathBuf,
    /// The folder for journals, if not `data_dir`. It may be on a faster disk, for example.
    pub journal_dir: Option<PathBuf>,
    pub(crate) fabric_folders: FabricFolders,
    /// Whether the journal waits for the disk.
    pub durability: Durability,
    /// Whether the node verifies clients' signatures itself, or trusts the frontends to have done so.
    pub verification: Verification,
    /// Genesis blocks of the channels to join at start.
    pub channels: Vec<PathBuf>,
    /// Address overrides: the `host:port` in the channels' configurations, and the one to dial instead.
    pub addresses: BTreeMap<String, String>,
    /// Limits of the protocol. [`Config::group_settings`] takes precedence where both have a value.
    pub limits: Limits,
    /// The settings that all members of a group must share, besides the channels' configurations.
    pub group_settings: GroupSettings,
    /// This node's settings for the life cycle of its groups, such as the highest level and when an idle group ends.
    pub group_life: GroupLife,
    /// Unix sockets to serve on.
    pub sockets: Sockets,
    /// Whether this process also runs a frontend: Broadcast and Deliver on its own listener.
    pub embedded_frontend: bool,
    /// Whether clients' signatures are verified with this project's own curve arithmetic, and not by AWS-LC.
    pub signature_tables: bool,
    /// Whether the process reports the processor time of each stage.
    pub stage_times: bool,
    /// Whether every entry to a stage is timed, instead of a sample.
    pub stage_times_exact: bool,
    /// The listener for the channel participation API.
    pub admin: Option<HttpListener>,
    /// The listener for health, metrics, log levels and the version.
    pub operations: Option<HttpListener>,
    /// Where metrics are published.
    pub metrics: MetricsProvider,
    /// The settings of the channel participation API.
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
    /// Where the audit log is kept, if there is one.
    pub audit: Option<AuditSettings>,
    /// The `OTEL_*` variables, which say where traces go.
    pub traces: TraceSettings,
    /// What to log, in the syntax of `FABRIC_LOGGING_SPEC`.
    pub log: String,
    /// The format of log lines (see [`crate::operations::logging`]). Empty for Fabric's default format.
    pub log_format: String,
}

impl Config {
    /// Switches the signature tables and the stage timers as configured. Both hold for the whole process.
    pub fn apply_to_process(&self) {
        if !self.signature_tables {
            fabric_channel::switch_tables_off();
            replica_host::keys::switch_tables_off();
            tracing::info!("signature tables are off");
        }
        if !self.stage_times {
            stages::switch_off();
        }
        if self.stage_times_exact {
            stages::time_every_visit();
        }
    }

    /// Loads the signing identity from the local MSP folder, with its key from the keystore or the token.
    pub(crate) fn load_msp(&self) -> Result<LocalMsp, KeyError> {
        LocalMsp::load_with_token(&self.msp.dir, &self.msp.keystore, self.token.as_ref(), &self.msp.id)
    }

    /// The folder that holds the journals once a start has moved them out of `Consensus.WALDir`. `None` stands for the
    /// data folder.
    pub(crate) fn journal_dir_after_start(&self) -> Option<&PathBuf> {
        self.fabric_folders.journal_move.as_ref().map_or(self.journal_dir.as_ref(), |plan| plan.to.as_ref())
    }
}

/// A certificate chain in PEM and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, followed by intermediates if there are any.
    pub certificate: PathBuf,
    /// The certificate's private key, in PKCS#8 or SEC 1.
    pub key: PathBuf,
}

/// TLS of the listener for clients (fabric-channel/CONTRACT.md#transport).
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

/// The separate listener for nodes and frontends. Always TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterListen {
    pub listen_address: ListenAddress,
}

/// The local MSP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalMspFiles {
    /// The folder, laid out as in fabric-channel/CONTRACT.md#local-msp.
    pub dir: PathBuf,
    /// The folder that holds the private key. Defaults to `keystore/` in `dir`.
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
