//! Resolves the keys of the TOML file into [`Settings`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use block_store::group::ordering_group_after;
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use frontend_shim::admission::authentication::Authentication;
use frontend_shim::identity::local_msp::LocalMsp;
use prost::Message as _;
use replica_host::settings::{GroupSettings, SettingsFlaw, WrittenSettings};
use replica_host::tls::identity::{TlsIdentity, load_certificates};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use super::{ChannelSettings, ListenerSettings, Options, ServerTls, Settings, SettingsError, SocketOptions};
use crate::config::sections::{WrittenAudit, WrittenMsp, WrittenNode, address_overrides, connections_max};
use crate::config::toml_file::{Place, WrittenHttp, WrittenMetrics};
use crate::config::{ConfigError, GroupLife};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Written {
    #[serde(deserialize_with = "crate::config::sections::data_dir")]
    data_dir: PathBuf,
    status_socket: Option<PathBuf>,
    #[serde(default = "yes")]
    stage_times: bool,
    #[serde(default)]
    stage_times_exact: bool,
    #[serde(default = "yes")]
    pub(super) signature_tables: bool,
    connections_max: Option<NonZeroU32>,
    ledger_mib_max: Option<u32>,
    scrub_mib_per_second: Option<u32>,
    #[serde(default)]
    metrics: WrittenMetrics,
    admin: Option<WrittenHttp>,
    operations: Option<WrittenHttp>,
    identity: WrittenIdentity,
    msp: Option<WrittenMsp>,
    pub(super) audit: Option<WrittenAudit>,
    #[serde(default)]
    authentication: WrittenAuthentication,
    #[serde(default)]
    ordering: WrittenSettings,
    #[serde(default)]
    listen: Vec<WrittenListener>,
    #[serde(default)]
    channel: Vec<WrittenChannel>,
    #[serde(default)]
    node: Vec<WrittenNode>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenIdentity {
    certificate: PathBuf,
    private_key: PathBuf,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenAuthentication {
    time_window_s: Option<u64>,
    #[serde(default)]
    no_expiration_checks: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenListener {
    tcp: Option<SocketAddr>,
    unix: Option<PathBuf>,
    #[serde(default, deserialize_with = "mode")]
    mode: Option<u32>,
    tls: Option<WrittenTls>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenTls {
    certificate: PathBuf,
    private_key: PathBuf,
    #[serde(default)]
    client_certificates: ClientCertificates,
    #[serde(default)]
    client_authorities: Vec<PathBuf>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum ClientCertificates {
    #[default]
    Requested,
    Required,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenChannel {
    genesis: PathBuf,
}

impl Written {
    /// The files that will be read, with their keys.
    fn needed_files(&self) -> Vec<(&'static str, &PathBuf)> {
        let WrittenIdentity { certificate, private_key } = &self.identity;
        let mut files = vec![("identity.certificate", certificate), ("identity.private_key", private_key)];
        files.extend(self.msp.iter().map(|msp| ("msp.dir", &msp.dir)));
        for tls in self.listen.iter().filter_map(|listener| listener.tls.as_ref()) {
            files.extend([("listen.tls.certificate", &tls.certificate), ("listen.tls.private_key", &tls.private_key)]);
            if matches!(tls.client_certificates, ClientCertificates::Required) {
                files.extend(tls.client_authorities.iter().map(|file| ("listen.tls.client_authorities", file)));
            }
        }
        files.extend(self.channel.iter().map(|channel| ("channel.genesis", &channel.genesis)));
        files
    }

    /// The keys that a node has too.
    fn options(&mut self, place: &Place<'_>) -> Result<Options, ConfigError> {
        let life = GroupLife {
            ledger_bytes_max: GroupLife::ledger_bytes_max(self.ledger_mib_max)
                .map_err(|why| place.wrong("ledger_mib_max", why))?,
            scrub_bytes_per_second: GroupLife::scrub_bytes_per_second(self.scrub_mib_per_second),
            ..GroupLife::default()
        };
        Ok(Options {
            admin: self.admin.take().map(|admin| admin.resolve(place, "admin")).transpose()?,
            operations: self.operations.take().map(|operations| operations.resolve(place, "operations")).transpose()?,
            metrics: self.metrics.resolve(),
            life,
            sockets: BTreeMap::new(),
        })
    }

    pub(super) fn resolve(mut self, path: &Path) -> Result<(Settings, Options), SettingsError> {
        let mut options = self.options(&Place { path }).map_err(|error| match error {
            ConfigError::Value { key, why, .. } => SettingsError::value(path, format!("{key}: {why}")),
            error => SettingsError::value(path, error),
        })?;
        let base = path.parent().unwrap_or(Path::new(""));
        for (key, file) in self.needed_files() {
            input_files::check_readable(&base.join(file)).map_err(|source| SettingsError::Named {
                path: path.into(),
                key,
                source,
            })?;
        }
        let flawed = |source: SettingsFlaw| SettingsError::Ordering { path: path.into(), key: source.key(), source };
        let ordering = GroupSettings::try_from(self.ordering).map_err(flawed)?;
        let listeners: Vec<_> = (1..)
            .zip(self.listen)
            .map(|(at, listener)| listener.resolve(at, base, &mut options))
            .collect::<Result<_, _>>()?;
        if listeners.is_empty() {
            return Err(SettingsError::NoListener);
        }
        let channels = channels(&self.channel, base, &ordering)?;
        if channels.is_empty() && options.admin.is_none() {
            return Err(SettingsError::NoChannel);
        }
        let (addresses, warnings) = address_overrides("[[node]]", self.node);
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        let consenters = || channels.values().flat_map(|channel| channel.group.consenters());
        // A later configuration may name it.
        for name in addresses
            .keys()
            .filter(|name| options.admin.is_none() && consenters().all(|known| known.address() != **name))
        {
            tracing::warn!(
                "[[node]] {name:?} is no consenter of any channel at its beginning; they are called host:port, as in the configuration"
            );
        }
        let msp = self.msp.ok_or(SettingsError::NoMsp)?;
        let dir = base.join(&msp.dir);
        let msp = LocalMsp::load_with_token(&dir, &dir.join("keystore"), msp.token(base).as_ref(), &msp.id)?;
        let settings = Settings {
            data_dir: base.join(self.data_dir),
            status_socket: self.status_socket.map(|path| base.join(path)),
            stage_times: self.stage_times,
            stage_times_exact: self.stage_times_exact,
            connections_max: connections_max(self.connections_max),
            identity: TlsIdentity::load(&base.join(self.identity.certificate), &base.join(self.identity.private_key))?,
            msp,
            authentication: self.authentication.resolve(),
            ordering,
            listeners,
            channels,
            addresses,
        };
        Ok((settings, options))
    }
}

impl WrittenAuthentication {
    fn resolve(self) -> Authentication {
        let usual = Authentication::default();
        // No request meets the clock to the nanosecond, so a window of zero would refuse every reader.
        let written_s = self.time_window_s.filter(|seconds| *seconds > 0);
        Authentication {
            time_window: written_s.map_or(usual.time_window, Duration::from_secs),
            no_expiration_checks: self.no_expiration_checks,
        }
    }
}

impl WrittenListener {
    fn resolve(self, at: usize, base: &Path, options: &mut Options) -> Result<ListenerSettings, SettingsError> {
        match (self.tcp, self.unix, self.mode, self.tls.map(|tls| tls.resolve(base)).transpose()?) {
            (None, Some(path), None, None) => Ok(ListenerSettings::Unix(base.join(path))),
            (None, Some(path), mode, tls) => {
                options.sockets.insert(base.join(&path), SocketOptions { mode, tls });
                Ok(ListenerSettings::Unix(base.join(path)))
            }
            (Some(address), None, None, None) => Ok(ListenerSettings::Plain(address)),
            (Some(address), None, None, Some(ServerTls { identity, client_authorities })) => {
                Ok(ListenerSettings::Tls { address, identity, client_authorities })
            }
            _ => Err(SettingsError::Listener(at)),
        }
    }
}

impl WrittenTls {
    fn resolve(self, base: &Path) -> Result<ServerTls, SettingsError> {
        let identity = TlsIdentity::load(&base.join(self.certificate), &base.join(self.private_key))?;
        let client_authorities = match self.client_certificates {
            ClientCertificates::Requested => None,
            ClientCertificates::Required => {
                let files = self.client_authorities.iter().map(|path| load_certificates(&base.join(path)));
                Some(files.collect::<Result<Vec<_>, _>>()?.concat())
            }
        };
        Ok(ServerTls { identity, client_authorities })
    }
}

fn channels(
    written: &[WrittenChannel],
    base: &Path,
    ordering: &GroupSettings,
) -> Result<BTreeMap<ChannelId, ChannelSettings>, SettingsError> {
    let mut channels = BTreeMap::new();
    for channel in written {
        let path = base.join(&channel.genesis);
        let settings = join_block(&path, ordering)?;
        let id = settings.config.channel_id().clone();
        if channels.insert(id.clone(), settings).is_some() {
            return Err(SettingsError::Twice { path, channel: id });
        }
    }
    Ok(channels)
}

fn join_block(path: &Path, ordering: &GroupSettings) -> Result<ChannelSettings, SettingsError> {
    let path = || path.to_owned();
    let bytes = std::fs::read(path()).map_err(|source| SettingsError::Unreadable { path: path(), source })?;
    let genesis = Bytes::from(bytes);
    let block = Block::decode(genesis.clone()).map_err(|source| SettingsError::Block { path: path(), source })?;
    let config = ChannelConfig::from_block(&block)
        .map_err(|source| SettingsError::Config { path: path(), source: source.into() })?;
    let group = ordering_group_after(&config, 0, ordering);
    let group = group.map_err(|source| SettingsError::Group { path: path(), source })?;
    Ok(ChannelSettings { genesis, config, group })
}

/// Only text is taken, because the number 660 would be another mode.
fn mode<'de, D: Deserializer<'de>>(written: D) -> Result<Option<u32>, D::Error> {
    let mode = String::deserialize(written).ok().and_then(|text| u32::from_str_radix(&text, 8).ok());
    let mode = mode
        .filter(|mode| *mode <= 0o777)
        .ok_or_else(|| D::Error::custom("write it in octal and in quotes, as \"0660\""));
    mode.map(Some)
}

const fn yes() -> bool {
    true
}
