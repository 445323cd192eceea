//! What commands need that work on a node which does not run.

pub(super) mod journals;

use std::fmt::Display;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use fabric_proto::ChannelId;
use ordering_frontend::identity::local_msp::LocalMsp;
use ordering_frontend::identity::signing::{SigningIdentity, SigningKey};
use replica_host::log::printable::escaped;
use replica_host::tls::identity::TlsIdentity;

use super::JOINED;
use super::join_block::OurKeys;
use super::store::{JoinStore, StoredJoins};
use crate::config::{CertificateFiles, Resolved};

/// The keys that a node's settings name.
pub(super) struct LoadedKeys {
    pub(super) identity: Arc<SigningIdentity>,
    pub(super) keys: OurKeys,
    /// What it shows to other nodes.
    pub(super) client_tls: TlsIdentity,
    /// What it shows to clients.
    pub(super) server_tls: Option<TlsIdentity>,
}

impl LoadedKeys {
    pub(super) fn load(config: &Resolved) -> anyhow::Result<Self> {
        let msp =
            LocalMsp::load_with_token(&config.msp.dir, &config.msp.keystore, config.token.as_ref(), &config.msp.id)?;
        let identity = Arc::new(msp.identity().clone());
        let load = |files: &CertificateFiles| TlsIdentity::load(&files.certificate, &files.key);
        let files = config.mesh_identity.as_ref().context("the node has no certificate for other nodes")?;
        let tls_key = SigningKey::load_matching(&files.key, load(files)?.spki()?.der())?;
        Ok(Self {
            keys: OurKeys { identity: Some(Arc::clone(&identity)), may_vote: true, tls: Some(Arc::new(tls_key)) },
            identity,
            client_tls: load(config.mesh_client_identity.as_ref().unwrap_or(files))?,
            server_tls: config.tls.as_ref().map(|tls| load(&tls.server)).transpose()?,
        })
    }
}

/// The node cannot start for as long as the store lives.
pub(super) fn lock(data_dir: &Path) -> anyhow::Result<(JoinStore, StoredJoins)> {
    JoinStore::open(&data_dir.join(JOINED)).map_err(|error| {
        let is_busy = error.source.kind() == std::io::ErrorKind::ResourceBusy;
        anyhow::Error::new(error).context(if is_busy { "stop the node first" } else { "the data folder" })
    })
}

/// Prints a line for the operator. A closed output stops no step.
pub(super) fn say(channel: &ChannelId, line: impl Display) {
    // Sources choose some of the words.
    let line = escaped(line.to_string().into(), |out, _| out.push('?'));
    let _ = writeln!(std::io::stdout(), "{channel}: {line}");
}
