//! The configuration of a standalone frontend.
//!
//! Loading finds every mistake in a file before the first socket opens; the rest of the program holds resolved values
//! only. `configs/frontend.toml` documents every key.

mod error;
mod file;
pub mod sections;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use block_store::group::OrderingGroup;
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use replica_host::settings::GroupSettings;
use replica_host::tls::identity::TlsIdentity;
use rustls_pki_types::CertificateDer;
use serde::de::Error as _;

pub use self::error::SettingsError;
use self::file::Written;
use crate::admission::authentication::Authentication;
use crate::extras::Extras;
use crate::identity::local_msp::LocalMsp;
use crate::traces::TraceSettings;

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
    /// What the results of configuration updates are signed with.
    pub msp: Option<LocalMsp>,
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

/// A channel to serve, as its genesis block describes it.
#[derive(Debug)]
pub struct ChannelSettings {
    /// The genesis block as it was read, byte for byte.
    pub genesis: Bytes,
    /// The configuration in it.
    pub config: ChannelConfig,
    /// The group that orders the channel at first.
    pub group: OrderingGroup,
}

impl Settings {
    /// Reads a configuration file and everything it names, for a frontend without [`Extras`].
    ///
    /// # Errors
    /// [`SettingsError`]: what is wrong, and in which file.
    pub fn load(path: &Path) -> Result<Self, SettingsError> {
        let (settings, extras) = Self::load_to_start(path)?;
        if extras.audit.is_some() {
            tracing::warn!("{}: [audit] is ignored, because this program keeps no audit log", path.display());
        }
        // The caller gets no extras, and the setting must not be lost.
        extras.choose_arithmetic();
        Ok(settings)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "use `StandaloneBuilder::from_toml`")]
    pub fn load_with_extras(path: &Path) -> Result<(Self, Extras), SettingsError> {
        Self::load_to_start(path)
    }

    /// Also gives what [`Settings`] has no field for, from the file and the environment.
    pub(crate) fn load_to_start(path: &Path) -> Result<(Self, Extras), SettingsError> {
        let text = input_files::read_text(path)
            .map_err(|error| SettingsError::Unreadable { path: error.path, source: error.cause.into() })?;
        let mut written: Written = input_files::toml::read(&text).map_err(|error| SettingsError::Syntax {
            path: path.into(),
            source: toml::de::Error::custom(error).into(),
        })?;
        let audit = written.audit.take().map(|audit| audit.resolve(path));
        let no_signature_tables = !written.signature_tables;
        Ok((written.resolve(path)?, Extras { audit, traces: TraceSettings::from_environment(), no_signature_tables }))
    }
}

#[cfg(test)]
mod tests;
