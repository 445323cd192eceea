//! Mistakes in the configuration of a standalone frontend.

use std::io;
use std::path::{Path, PathBuf};

use block_store::group::GroupError;
use fabric_channel::ConfigError;
use fabric_proto::ChannelId;
use frontend_shim::identity::local_msp::KeyError;
use replica_host::settings::{SettingKey, SettingsFlaw};
use replica_host::tls::TlsError;
use serde::de::Error as _;

/// What is wrong with a configuration.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// A file that cannot be read.
    #[error("{}: {source}", path.display())]
    Unreadable {
        /// The path of the file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A key names a file that cannot be opened.
    #[error("{}: {key}: cannot read {source}", path.display())]
    Named {
        /// The configuration file.
        path: PathBuf,
        /// The key, with its section.
        key: &'static str,
        /// The file that it names, with the system's error.
        source: input_files::FileError,
    },
    /// Not the TOML that is documented.
    #[error("{}: {source}", path.display())]
    Syntax {
        /// The configuration file.
        path: PathBuf,
        /// What is wrong, and where.
        source: Box<toml::de::Error>,
    },
    /// A TLS certificate or key cannot be loaded.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The local MSP cannot be loaded.
    #[error(transparent)]
    Msp(#[from] KeyError),
    /// A listener with neither or both of `tcp` and `unix`, or with a mode on TCP.
    #[error("listener {0}: exactly one of `tcp` and `unix` is needed, and `mode` goes with `unix` only")]
    Listener(usize),
    /// No enrolment identity is configured.
    #[error(
        "there is no [msp], and nodes give blocks only to a frontend that proves an enrolment identity: add [msp] with \
         the `dir` and `id` of an identity that satisfies the channels' Readers (docs/frontends.md#start-one)"
    )]
    NoMsp,
    /// No listener is configured.
    #[error("there is no [[listen]]")]
    NoListener,
    /// No channel is configured.
    #[error("there is no [[channel]], and no [admin] through which one could be joined")]
    NoChannel,
    /// A genesis file that is not a block.
    #[error("{}: not a block: {source}", path.display())]
    Block {
        /// The path of the genesis block.
        path: PathBuf,
        /// What the decoder said.
        source: prost::DecodeError,
    },
    /// A genesis block of a channel that cannot be ordered.
    #[error("{}: {source}", path.display())]
    Config {
        /// The path of the genesis block.
        path: PathBuf,
        /// The underlying error.
        source: Box<ConfigError>,
    },
    /// Consenters that are no ordering group.
    #[error("{}: {source}", path.display())]
    Group {
        /// The path of the genesis block.
        path: PathBuf,
        /// The underlying error.
        source: GroupError,
    },
    /// Settings of the nodes that contradict themselves.
    #[error("{}: ordering.{key} {source}", path.display())]
    Ordering {
        /// The configuration file.
        path: PathBuf,
        /// The setting.
        key: SettingKey,
        /// What is wrong with it.
        source: SettingsFlaw,
    },
    /// Two genesis blocks for one channel.
    #[error("{}: channel {channel} has a genesis block already", path.display())]
    Twice {
        /// The second file.
        path: PathBuf,
        /// The channel that both blocks name.
        channel: ChannelId,
    },
}

impl SettingsError {
    /// A mistake in the text of this file.
    pub(super) fn value(path: &Path, why: impl std::fmt::Display) -> Self {
        Self::Syntax { path: path.into(), source: toml::de::Error::custom(why).into() }
    }
}
