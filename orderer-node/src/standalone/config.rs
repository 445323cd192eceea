//! The configuration of a standalone frontend.
//!
//! Loading finds every mistake in a file before the first socket opens; the rest of the program holds resolved values
//! only. `configs/frontend.toml` documents every key.

mod error;
mod file;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use block_store::group::OrderingGroup;
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_shim::admission::authentication::Authentication;
use frontend_shim::extras::Extras;
use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::traces::TraceSettings;
use replica_host::settings::GroupSettings;
use replica_host::tls::identity::TlsIdentity;
use rustls_pki_types::CertificateDer;

pub use self::error::SettingsError;
use self::file::Written;
#[doc(inline)]
pub use crate::config::sections;
use crate::config::{GroupLife, HttpListener, MetricsProvider};

/// The resolved settings of a standalone frontend.
#[derive(Debug)]
pub struct Settings {
    /// Where the blocks are kept.
    pub data_dir: PathBuf,
    /// Where the status is asked for.
    pub status_socket: Option<PathBuf>,
    /// Whether the process reports the processor time of each stage.
    pub stage_times: bool,
    /// Whether every entry to a stage is timed, not one of many.
    pub stage_times_exact: bool,
    /// The TLS identity towards the nodes.
    pub identity: TlsIdentity,
    /// The identity that reads blocks, and signs the results of configuration updates.
    pub msp: LocalMsp,
    /// How strictly the times in what clients send are checked.
    pub authentication: Authentication,
    /// What the nodes share besides the channels' configurations.
    pub ordering: GroupSettings,
    /// Where clients connect.
    pub listeners: Vec<ListenerSettings>,
    /// The most client connections that are open at a time.
    pub connections_max: usize,
    /// The channels, by name.
    pub channels: BTreeMap<ChannelId, ChannelSettings>,
    /// The addresses to dial instead of those in the channels' configurations.
    pub addresses: BTreeMap<String, String>,
}

/// A socket on which clients connect.
#[derive(Debug)]
pub enum ListenerSettings {
    /// A Unix socket.
    Unix(PathBuf),
    /// TCP, without TLS.
    Plain(SocketAddr),
    /// TCP with TLS.
    Tls {
        /// The address to listen on.
        address: SocketAddr,
        /// The certificate that clients are shown.
        identity: TlsIdentity,
        /// If client certificates are required: authorities besides those of the channels.
        client_authorities: Option<Vec<CertificateDer<'static>>>,
    },
}

/// What a file can say and the released [`Settings`] have no field for.
#[derive(Debug, Default)]
pub(super) struct Options {
    pub admin: Option<HttpListener>,
    pub operations: Option<HttpListener>,
    pub metrics: MetricsProvider,
    pub life: GroupLife,
    /// For those Unix sockets that have any.
    pub sockets: BTreeMap<PathBuf, SocketOptions>,
}

#[derive(Debug, Default)]
pub(super) struct SocketOptions {
    pub mode: Option<u32>,
    pub tls: Option<ServerTls>,
}

/// As in [`ListenerSettings::Tls`].
#[derive(Debug)]
pub(super) struct ServerTls {
    pub identity: TlsIdentity,
    pub client_authorities: Option<Vec<CertificateDer<'static>>>,
}

/// A channel to serve, as its join block describes it.
#[derive(Debug)]
pub struct ChannelSettings {
    /// The genesis block or a later config block, as it was read, byte for byte.
    pub genesis: Bytes,
    /// The configuration in it.
    pub config: ChannelConfig,
    /// The group of its consenters, as if the channel had begun with them.
    pub group: OrderingGroup,
}

impl Settings {
    /// Reads a configuration file and everything it names, for a frontend without [`Extras`].
    ///
    /// # Errors
    /// [`SettingsError`]: what is wrong, and in which file.
    pub fn load(path: &Path) -> Result<Self, SettingsError> {
        let (settings, extras) = Self::load_without_options(path)?;
        if extras.audit.is_some() {
            tracing::warn!("{}: [audit] is ignored, because this program keeps no audit log", path.display());
        }
        // The caller gets no extras, and the setting must not be lost.
        extras.choose_arithmetic();
        Ok(settings)
    }

    /// A socket that silently lost its TLS or its mode would be open to more clients than its operator thinks.
    fn load_without_options(path: &Path) -> Result<(Self, Extras), SettingsError> {
        let (settings, extras, options) = Self::load_to_start(path)?;
        if options.admin.or(options.operations).is_some()
            || options.life != GroupLife::default()
            || !options.sockets.is_empty()
        {
            let why = "this program supports neither [admin], [operations] and the keys of ledgers, nor `mode` and `tls` of \
                       a Unix socket: it must start its frontend with StandaloneBuilder::from_toml";
            return Err(SettingsError::value(path, why));
        }
        Ok((settings, extras))
    }

    /// Also gives what [`Settings`] has no field for, from the file and the environment.
    pub(super) fn load_to_start(path: &Path) -> Result<(Self, Extras, Options), SettingsError> {
        let text = input_files::read_text(path)
            .map_err(|error| SettingsError::Unreadable { path: error.path, source: error.cause.into() })?;
        let mut written: Written = input_files::toml::read(&text).map_err(|error| SettingsError::value(path, error))?;
        let mut extras = Extras::default();
        extras.audit = written.audit.take().map(|audit| audit.resolve(path));
        (extras.traces, extras.no_signature_tables) = (TraceSettings::from_environment(), !written.signature_tables);
        let (settings, options) = written.resolve(path)?;
        Ok((settings, extras, options))
    }
}

#[cfg(test)]
mod tests;
