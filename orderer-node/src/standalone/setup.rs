//! Loads the keys, certificates and join blocks that the settings of a standalone frontend name.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, ensure};
use block_store::group::ordering_group_after;
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use frontend_shim::identity::local_msp::LocalMsp;
use prost::Message as _;
use replica_host::tls::identity::TlsIdentity;

use super::listeners::PlannedListener;
use crate::config::{Config, ListenOn};
use crate::health::renewal::{Audience, Credential, WatchedCertificate};

/// The settings of a standalone frontend, with the content of the files that they name.
pub(super) struct Setup {
    pub(super) config: Config,
    /// The identity that reads blocks, and signs the results of configuration updates.
    pub(super) msp: LocalMsp,
    /// The TLS identity with which the frontend dials the nodes.
    pub(super) identity: TlsIdentity,
    pub(super) listeners: Vec<PlannedListener>,
    /// The genesis block or a later config block of each channel in `BFT.Channels`, byte for byte.
    pub(super) join_blocks: BTreeMap<ChannelId, Bytes>,
}

impl Setup {
    pub(super) fn load(config: Config) -> anyhow::Result<Self> {
        let (mut join_blocks, mut consenters) = (BTreeMap::new(), Vec::new());
        for path in &config.channels {
            let (block, channel) = read_join_block(path, &config).with_context(|| path.display().to_string())?;
            consenters.extend(channel.consenters().iter().map(|consenter| consenter.address()));
            let id = channel.channel_id();
            let is_first = join_blocks.insert(id.clone(), block).is_none();
            ensure!(is_first, "{}: channel {id} has a genesis block already", path.display());
        }
        // Only warn about an address override that matches no consenter, because a later configuration may add that
        // consenter.
        for name in config.addresses.keys().filter(|name| config.admin.is_none() && !consenters.contains(name)) {
            tracing::warn!(
                "BFT.AddressOverrides: {name:?} is no consenter of any channel at its beginning; they are called host:port, \
                 as in the configuration"
            );
        }
        let dialling = &config.mesh_client_identity;
        Ok(Self {
            msp: config.load_msp()?,
            identity: TlsIdentity::load(&dialling.certificate, &dialling.key)?,
            listeners: config.frontend_listeners().into_iter().map(PlannedListener::load).collect::<Result<_, _>>()?,
            join_blocks,
            config,
        })
    }

    /// The certificates whose expiry is monitored. A certificate that TLS accepts but Fabric's rules cannot parse is
    /// left out.
    pub(super) fn watched_certificates(&self) -> Vec<WatchedCertificate> {
        let signing = WatchedCertificate::new("signing", self.msp.identity().certificate().der());
        let shown =
            self.shown_on_tcp().flatten().filter_map(|it| WatchedCertificate::new("tls", it.certificate()).ok());
        let own = [signing, WatchedCertificate::new("cluster", self.identity.certificate())].into_iter().flatten();
        own.chain(shown.min_by_key(|certificate| certificate.not_after_unix_s)).collect()
    }

    /// The credentials that are renewed from their files while the frontend runs.
    pub(super) fn credentials(&self) -> Vec<Credential> {
        let shown = self.listeners.iter().filter_map(PlannedListener::identity);
        let shown = shown.map(|identity| Credential::Tls(Audience::Clients, identity.clone()));
        let own = [Credential::Enrolment(self.msp.clone()), Credential::Tls(Audience::Dialled, self.identity.clone())];
        shown.chain(own).collect()
    }

    /// For each listener, the TLS identity that it presents. `None` unless the listener uses TLS over TCP.
    pub(super) fn shown_on_tcp(&self) -> impl Iterator<Item = Option<&TlsIdentity>> {
        self.listeners.iter().map(|listener| listener.identity().filter(|_| matches!(listener.on, ListenOn::Tcp(_))))
    }
}

fn read_join_block(path: &Path, config: &Config) -> anyhow::Result<(Bytes, ChannelConfig)> {
    let bytes = Bytes::from(std::fs::read(path)?);
    let channel = ChannelConfig::from_block(&Block::decode(bytes.clone()).context("not a block")?)?;
    ordering_group_after(&channel, 0, &config.group_settings)?;
    Ok((bytes, channel))
}
