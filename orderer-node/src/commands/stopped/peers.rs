//! The peers that an operator names, and the identity that reads from them.

use std::path::PathBuf;
use std::sync::Arc;

use fabric_channel::ChannelConfig;
use fabric_proto::protos::AnchorPeers;
use frontend_shim::identity::local_msp::LocalMsp;
use prost::Message as _;
use replica_host::tls::identity::TlsIdentity;

use super::LoadedKeys;
use crate::ledgers::sources::Puller;

/// The flags for peers.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PeerArgs {
    /// A peer to read blocks from.
    #[arg(long, value_name = "HOST:PORT")]
    pub peer: Vec<String>,
    /// The MSP folder of the identity that reads from peers. They seldom admit an orderer's.
    #[arg(long, value_name = "DIR", requires = "reader_msp_id")]
    pub reader_msp_dir: Option<PathBuf>,
    /// Its MSP ID.
    #[arg(long, value_name = "ID", requires = "reader_msp_dir")]
    reader_msp_id: Option<String>,
    /// The TLS certificate to show to peers, instead of this node's.
    #[arg(long, value_name = "FILE", requires = "reader_tls_key")]
    reader_tls_cert: Option<PathBuf>,
    /// Its private key.
    #[arg(long, value_name = "FILE", requires = "reader_tls_cert")]
    reader_tls_key: Option<PathBuf>,
}

impl PeerArgs {
    /// Builds the client that reads from peers. It uses the node's signing and TLS identities unless the flags name
    /// others.
    pub(crate) fn reader(&self, node: &LoadedKeys) -> anyhow::Result<Puller> {
        let tls = self.reader_tls_cert.as_ref().zip(self.reader_tls_key.as_ref());
        let tls = tls.map(|(certificate, key)| TlsIdentity::load(certificate, key)).transpose()?;
        let identity = match self.reader_msp_dir.as_ref().zip(self.reader_msp_id.as_ref()) {
            Some((dir, id)) => Arc::new(LocalMsp::load(dir, id)?.identity().clone()),
            None => Arc::clone(&node.identity),
        };
        Ok(Puller::new(identity, tls.as_ref().unwrap_or(&node.client_tls), None))
    }
}

/// The addresses of the anchor peers of all organisations.
pub(crate) fn anchor_peers(config: &ChannelConfig) -> Vec<String> {
    let organisations = config.bundle().tree().group("Application").into_iter().flat_map(|it| it.groups.values());
    let lists = organisations.filter_map(|it| AnchorPeers::decode(it.values.get("AnchorPeers")?.value.clone()).ok());
    let address =
        |host: &str, port| if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    lists.flat_map(|list| list.anchor_peers).map(|peer| address(&peer.host, peer.port)).collect()
}

/// The remedy for a peer's refusal.
pub(crate) const FORBIDDEN: &str = "give --reader-msp-dir and --reader-msp-id of a user who may read the channel";
