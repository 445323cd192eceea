//! The locked data folder and the keys with which the steps of a recovery work.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Context as _;
use fabric_proto::ChannelId;
use frontend_shim::identity::signing::SigningIdentity;
use replica_host::tls::identity::TlsIdentity;

use super::request::Request;
use crate::commands::stopped::{LoadedKeys, lock, lock_if_used};
use crate::config::Config;
use crate::data_folder::export_mark::{FirstUse, check_first_use};
use crate::data_folder::folders;
use crate::data_folder::join_block::OurKeys;
use crate::data_folder::overtaken::check_ledgers;
use crate::data_folder::owned::check_not_deleted;
use crate::data_folder::store::JoinStore;
use crate::ledgers::sources::Puller;

/// A node that does not run. Its data folder is locked for as long as this lives.
#[derive(Debug)]
pub(crate) struct StoppedNode {
    pub(super) config: Config,
    pub(super) request: Request,
    pub(super) store: JoinStore,
    pub(super) joined: BTreeSet<ChannelId>,
    pub(super) identity: Arc<SigningIdentity>,
    pub(super) keys: OurKeys,
    /// The TLS identity that the node shows to other nodes.
    pub(super) client_tls: TlsIdentity,
    /// Reads from orderers.
    pub(super) puller: Puller,
    /// Reads from peers.
    pub(super) reader: Puller,
    /// In a guided recovery, the hashes of the recovery blocks that the operator has confirmed. No others may be signed
    /// or stored.
    pub(super) confirmed: Option<BTreeSet<[u8; 32]>>,
}

impl StoppedNode {
    /// Checks and locks the data folder, and loads the keys.
    pub(crate) fn open(config: Config, request: Request) -> anyhow::Result<Self> {
        check_not_deleted(&request.folder, &config.data_dir).context("name another folder with --folder")?;
        let locked = lock_if_used(&config.data_dir)?;
        check_first_use(&config.data_dir, FirstUse::Recovery)?;
        // Check every channel that the request allows, not only the joined ones, because a recovery may join others.
        check_ledgers(&config.data_dir, |id| request.channel.is_empty() || request.channel.contains(id))?;
        folders::check_for_command(&config.data_dir, config.journal_dir.as_deref())?;
        let (store, joins) = locked.map_or_else(|| lock(&config.data_dir), Ok)?;
        if let Some(channel) = joins.removing.first() {
            anyhow::bail!("channel {channel} is being removed: start the node once, so that it finishes that");
        }
        let loaded = LoadedKeys::load(&config)?;
        let (puller, reader) = (loaded.puller(), request.peers.reader(&loaded)?);
        let LoadedKeys { identity, keys, client_tls, .. } = loaded;
        Ok(Self {
            puller,
            reader,
            confirmed: None,
            identity,
            keys,
            joined: joins.joined.into_iter().map(|(channel, _)| channel).collect(),
            config,
            request,
            store,
            client_tls,
        })
    }

    /// What this node signs with.
    pub(crate) fn identity(&self) -> &SigningIdentity {
        &self.identity
    }
}
