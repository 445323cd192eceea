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
use prost::Message as _;
use replica_host::settings::{GroupSettings, SettingsFlaw, WrittenSettings};
use replica_host::tls::identity::{TlsIdentity, load_certificates};
use serde::Deserialize;

use super::sections::{WrittenAudit, WrittenMsp, WrittenNode, connections_max};
use super::{ChannelSettings, ListenerSettings, Settings, SettingsError};
use crate::admission::authentication::Authentication;
use crate::identity::local_msp::LocalMsp;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Written {
    data_dir: PathBuf,
    status_socket: Option<PathBuf>,
    #[serde(default = "yes")]
    stage_times: bool,
    #[serde(default)]
    stage_times_exact: bool,
    #[serde(default = "yes")]
    pub(super) signature_tables: bool,
    connections_max: Option<NonZeroU32>,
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

    pub(super) fn resolve(self, path: &Path) -> Result<Settings, SettingsError> {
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
        let listeners: Vec<_> =
            (1..).zip(self.listen).map(|(at, listener)| listener.resolve(at, base)).collect::<Result<_, _>>()?;
        if listeners.is_empty() {
            return Err(SettingsError::NoListener);
        }
        let channels = channels(&self.channel, base, &ordering)?;
        let addresses: BTreeMap<_, _> = self.node.into_iter().map(|node| (node.name, node.address)).collect();
        let consenters = || channels.values().flat_map(|channel| channel.group.consenters());
        // A later configuration may name it.
        for name in addresses.keys().filter(|name| consenters().all(|known| known.address() != **name)) {
            tracing::warn!(
                "[[node]] {name:?} is no consenter of any channel at its beginning; they are called host:port, as in the configuration"
            );
        }
        let msp = self.msp.map(|msp| {
            let dir = base.join(&msp.dir);
            LocalMsp::load_with_token(&dir, &dir.join("keystore"), msp.token(base).as_ref(), &msp.id)
        });
        let msp = msp.transpose()?;
        Ok(Settings {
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
        })
    }
}

impl WrittenAuthentication {
    fn resolve(self) -> Authentication {
        let usual = Authentication::default();
        Authentication {
            time_window: self.time_window_s.map_or(usual.time_window, Duration::from_secs),
            no_expiration_checks: self.no_expiration_checks,
        }
    }
}

impl WrittenListener {
    fn resolve(self, at: usize, base: &Path) -> Result<ListenerSettings, SettingsError> {
        match (self.tcp, self.unix, self.tls) {
            (None, Some(path), None) => Ok(ListenerSettings::Unix(base.join(path))),
            (Some(address), None, None) => Ok(ListenerSettings::Plain(address)),
            (Some(address), None, Some(tls)) => tls.resolve(address, base),
            _ => Err(SettingsError::Listener(at)),
        }
    }
}

impl WrittenTls {
    fn resolve(self, address: SocketAddr, base: &Path) -> Result<ListenerSettings, SettingsError> {
        let identity = TlsIdentity::load(&base.join(self.certificate), &base.join(self.private_key))?;
        let client_authorities = match self.client_certificates {
            ClientCertificates::Requested => None,
            ClientCertificates::Required => {
                let files = self.client_authorities.iter().map(|path| load_certificates(&base.join(path)));
                Some(files.collect::<Result<Vec<_>, _>>()?.concat())
            }
        };
        Ok(ListenerSettings::Tls { address, identity, client_authorities })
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
        let settings = genesis(&path, ordering)?;
        let id = settings.config.channel_id().clone();
        if channels.insert(id.clone(), settings).is_some() {
            return Err(SettingsError::Twice { path, channel: id });
        }
    }
    if channels.is_empty() {
        return Err(SettingsError::NoChannel);
    }
    Ok(channels)
}

fn genesis(path: &Path, ordering: &GroupSettings) -> Result<ChannelSettings, SettingsError> {
    let path = || path.to_owned();
    let bytes = std::fs::read(path()).map_err(|source| SettingsError::Unreadable { path: path(), source })?;
    let genesis = Bytes::from(bytes);
    let block = Block::decode(genesis.clone()).map_err(|source| SettingsError::Block { path: path(), source })?;
    let number = block.header.as_ref().map_or(0, |header| header.number);
    if number != 0 {
        return Err(SettingsError::NotGenesis { path: path(), number });
    }
    let config = ChannelConfig::from_block(&block)
        .map_err(|source| SettingsError::Config { path: path(), source: source.into() })?;
    let group = ordering_group_after(&config, 0, ordering);
    let group = group.map_err(|source| SettingsError::Group { path: path(), source })?;
    Ok(ChannelSettings { genesis, config, group })
}

const fn yes() -> bool {
    true
}
