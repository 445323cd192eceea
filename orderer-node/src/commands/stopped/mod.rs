//! Helpers for the commands that work on the data folder of a stopped node.

pub(super) mod journals;
pub(crate) mod owner;
pub(super) mod peers;

use std::fmt::Display;
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use block_store::group::{OrderingGroup, contact_of, enrolment_key_of};
use channel_life::notes::Notes;
use fabric_channel::Consenter;
use fabric_proto::ChannelId;
use frontend_shim::identity::signing::{SigningIdentity, SigningKey};
use futures::future::join_all;
use mod_smart::{ReplicaId, Voters};
use replica_host::disk::DiskError;
use replica_host::log::printable::in_one_line;
use replica_host::tls::ALPN_FRONTEND;
use replica_host::tls::identity::TlsIdentity;

use crate::config::{CertificateFiles, Config};
use crate::data_folder::join_block::{JoinBlock, OurKeys};
use crate::data_folder::store::{JOINED, JoinStore, StoredJoins};
use crate::data_folder::{export_mark, overtaken};
use crate::ledgers::sources::Puller;

/// The keys that a node's settings name.
pub(super) struct LoadedKeys {
    pub(super) identity: Arc<SigningIdentity>,
    pub(super) keys: OurKeys,
    /// The TLS identity that the node shows to other nodes.
    pub(super) client_tls: TlsIdentity,
    /// The TLS identity that the node shows to clients.
    pub(super) server_tls: Option<TlsIdentity>,
}

impl LoadedKeys {
    pub(super) fn load(config: &Config) -> anyhow::Result<Self> {
        let msp = config.load_msp()?;
        let identity = Arc::new(msp.identity().clone());
        let load = |files: &CertificateFiles| TlsIdentity::load(&files.certificate, &files.key);
        let files = &config.mesh_identity;
        let tls_key = SigningKey::load_matching(&files.key, load(files)?.spki()?.der())?;
        Ok(Self {
            keys: OurKeys::of_node(&identity, Some(Arc::new(tls_key))),
            identity,
            client_tls: load(&config.mesh_client_identity)?,
            server_tls: config.tls.as_ref().map(|tls| load(&tls.server)).transpose()?,
        })
    }

    /// Reads from orderers as this node.
    pub(super) fn puller(&self) -> Puller {
        Puller::new(Arc::clone(&self.identity), &self.client_tls, self.server_tls.as_ref())
    }

    /// Loads the node's keys, runs `work`, and closes the HSM token cleanly even if `work` fails.
    pub(super) fn with<T>(config: &Config, work: impl FnOnce(&Self) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let loaded = Self::load(config)?;
        let done = work(&loaded);
        if let Some(token) = loaded.keys.token() {
            token.close();
        }
        done
    }
}

/// The members of this group that answer at their addresses with their keys.
pub(super) async fn running(group: &OrderingGroup, config: &Config, client_tls: &TlsIdentity) -> Voters {
    let runs = async |consenter: &Consenter| {
        let mut contact = contact_of(consenter);
        contact.address = config.addresses.get(&contact.address).cloned().unwrap_or(contact.address);
        let vouching = enrolment_key_of(consenter);
        let dialling = contact.dial_member(vouching.as_ref(), client_tls, ALPN_FRONTEND);
        tokio::time::timeout(DIAL_TIMEOUT, dialling).await.is_ok_and(|dialled| dialled.is_ok())
    };
    let answers = join_all(group.consenters().iter().map(runs)).await;
    group.view().replicas().zip(answers).filter_map(|(member, runs)| runs.then_some(member)).collect()
}

/// Fails if this consenter answers at its address. The data folder's lock cannot show that, because a node with the
/// same keys may run on another folder.
pub(super) fn check_not_running(group: &OrderingGroup, me: Option<ReplicaId>, running: Voters) -> anyhow::Result<()> {
    let Some(us) = me.filter(|me| running.contains(*me)).and_then(|me| group.consenter(me)) else { return Ok(()) };
    bail!("this consenter runs at {}: stop it, and give this command the configuration that it runs with", us.address())
}

/// Does another process hold a folder that was to be opened?
pub(crate) fn is_busy(error: &anyhow::Error) -> bool {
    error
        .chain()
        .any(|cause| cause.downcast_ref::<DiskError>().is_some_and(|it| it.source.kind() == ErrorKind::ResourceBusy))
}

pub(super) fn read_join_block(path: &Path) -> anyhow::Result<JoinBlock> {
    let read = || JoinBlock::decode(std::fs::read(path)?.into()).map_err(anyhow::Error::msg);
    read().with_context(|| format!("join block {}", path.display()))
}

/// Could joining this block, which the settings name, restart a channel that was removed here? That depends on the
/// group's level, which only a starting node knows. So a command must not store the block, or the node would take it
/// for an administrator's join.
pub(super) fn is_left_to_start(configured: &JoinBlock, notes: &Notes) -> bool {
    !notes.may_join_unasked(configured.config.channel_id(), configured.number, true)
}

/// Locks the data folder, so that the node cannot start while the returned store lives. A command calls
/// [`lock_if_used`] first, and [`export_mark::check_first_use`] if that gives nothing.
pub(super) fn lock(data_dir: &Path) -> anyhow::Result<(JoinStore, StoredJoins)> {
    JoinStore::open(&data_dir.join(JOINED)).map_err(|error| {
        let is_busy = error.source.kind() == ErrorKind::ResourceBusy;
        let remedy = "stop the node first, or wait for another command that works on its data folder";
        anyhow::Error::new(error).context(if is_busy { remedy } else { "the data folder" })
    })
}

/// Locks the data folder, unless no node has run with it: the lock file would tell the next start that one has. Also
/// refuses a folder that was exported, so that no command can forget that check.
pub(super) fn lock_if_used(data_dir: &Path) -> anyhow::Result<Option<(JoinStore, StoredJoins)>> {
    let locked = lock_even_if_exported(data_dir)?;
    // Check for an export after locking, so that none can finish between the check and the command.
    export_mark::check_not_exported(data_dir)?;
    Ok(locked)
}

/// Locks a data folder even if it has been exported, because the export may be repeated.
pub(super) fn lock_even_if_exported(data_dir: &Path) -> anyhow::Result<Option<(JoinStore, StoredJoins)>> {
    let locked = JoinStore::is_used(&data_dir.join(JOINED))?.then(|| lock(data_dir)).transpose()?;
    if let Some((store, _)) = &locked {
        overtaken::check_for_command(data_dir, store)?;
    }
    Ok(locked)
}

/// Prints a line for the operator. A closed output stops no step.
pub(super) fn say(channel: &ChannelId, line: impl Display) {
    // Keep the output on one line, because remote sources choose some of its words.
    let line = in_one_line(line.to_string().into());
    let _ = writeln!(std::io::stdout(), "{channel}: {line}");
}

/// How long a consenter may take to accept a connection before it counts as stopped.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
