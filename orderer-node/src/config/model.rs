//! The resolved settings of a node or a standalone frontend.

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

use super::group_life::GroupLife;
use super::listen_address::ListenAddress;
use super::services::{
    Authentication, CertificateFiles, GrpcLimits, HttpListener, MetricsProvider, Participation, Throttling, TlsFiles,
};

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
    /// Whether writes to the journal are synced to the disk before the node acts on them.
    pub durability: Durability,
    /// Whether the node verifies clients' signatures itself, or trusts the frontends to have done so.
    pub verification: Verification,
    /// Genesis blocks of the channels to join at start.
    pub channels: Vec<PathBuf>,
    /// Address overrides: the `host:port` in the channels' configurations, and the one to dial instead.
    pub addresses: BTreeMap<String, String>,
    /// Timeouts and limits of the consensus protocol. [`Config::group_settings`] takes precedence where both have a
    /// value.
    pub limits: Limits,
    /// The settings that all members of a group must share, besides the channels' configurations.
    pub group_settings: GroupSettings,
    /// The ordering settings that may differ between members, such as the highest level and the size limit of ledgers.
    pub group_life: GroupLife,
    /// Unix sockets to serve on.
    pub sockets: Sockets,
    /// Whether this process also runs a frontend: Broadcast and Deliver on its own listener.
    pub embedded_frontend: bool,
    /// Whether clients' signatures are verified with this project's own curve arithmetic, and not by the library
    /// AWS-LC.
    pub signature_tables: bool,
    /// Whether the process measures the processor time of each stage of its pipeline, such as verifying or signing.
    pub stage_times: bool,
    /// Whether every entry to a stage of the pipeline is timed, instead of a sample of the entries.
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
    /// The format of log lines (see [`crate::logging`]). Empty for Fabric's default format.
    pub log_format: String,
}

impl Config {
    /// Applies `signature_tables`, `stage_times` and `stage_times_exact`. These settings hold for the whole process.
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

    /// The folder that will hold the journals after the next start, which moves any journals out of `Consensus.WALDir`.
    /// `None` stands for the data folder.
    pub(crate) fn journal_dir_after_start(&self) -> Option<&PathBuf> {
        self.fabric_folders.journal_move.as_ref().map_or(self.journal_dir.as_ref(), |plan| plan.to.as_ref())
    }
}

/// The separate listener for nodes and frontends. Always TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterListen {
    pub listen_address: ListenAddress,
}

/// Where the files of the node's local MSP are, and its MSP ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalMspFiles {
    /// The folder, laid out as in fabric-channel/CONTRACT.md#local-msp.
    pub dir: PathBuf,
    /// The folder that holds the private key. Defaults to `keystore/` in `dir`.
    pub keystore: PathBuf,
    /// The MSP ID of the organisation that owns the node.
    pub id: String,
}

/// The paths of the Unix sockets on which the process serves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sockets {
    /// Broadcast and Deliver for programs on the same machine.
    pub broadcast: Option<PathBuf>,
    /// HTTP with `/status` and `/healthz`.
    pub status: Option<PathBuf>,
}

/// A socket that serves Broadcast and Deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientListener {
    pub on: ListenOn,
    /// Without TLS the listener speaks plain HTTP/2.
    pub tls: Option<TlsFiles>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenOn {
    Tcp(ListenAddress),
    /// A Unix socket, with its file mode. Without a `mode`, other users cannot connect, and the umask decides whether
    /// the owner's group can.
    Unix {
        path: PathBuf,
        mode: Option<u32>,
    },
}

impl Config {
    /// All sockets on which a standalone frontend serves clients.
    pub(crate) fn frontend_listeners(&self) -> Vec<ClientListener> {
        let mut listeners = self.listeners.clone();
        if listeners.is_empty() {
            listeners.push(ClientListener { on: ListenOn::Tcp(self.listen_address.clone()), tls: self.tls.clone() });
        }
        let on_socket = |path| ClientListener { on: ListenOn::Unix { path, mode: None }, tls: None };
        listeners.extend(self.sockets.broadcast.clone().map(on_socket));
        listeners
    }
}

/// The folders that the section `Consensus` names for Fabric's orderer. This node keeps none of its own state there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FabricFolders {
    /// `Consensus.WALDir`.
    pub(crate) wal: Option<PathBuf>,
    /// `Consensus.SnapDir`.
    pub(crate) snapshots: Option<PathBuf>,
    /// Set if `wal` holds journals of a release up to 0.3.0, which the next start must move.
    pub(crate) journal_move: Option<JournalMove>,
}

/// Journals that a release up to 0.3.0 kept in `Consensus.WALDir`, and that the next start must move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JournalMove {
    pub(crate) from: PathBuf,
    /// The destination. `None` stands for the data folder.
    pub(crate) to: Option<PathBuf>,
}
