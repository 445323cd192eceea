//! The channel participation API, by which `osnadmin` or any HTTP client manages a node's channels.
//!
//! This module knows paths, forms, statuses and texts (fabric-channel/CONTRACT.md#participation-api); a [`Registrar`]
//! knows the channels. Requests are validated in the same order as by Fabric's orderer: method and content type,
//! `Accept`, names, body, and last the channel itself.
//!
//! A request changes nothing if its body is too long, is not a form or arrives too slowly. A join or removal that has
//! begun finishes even if its caller goes away.

mod answer;
mod audit;
mod channel_info;
mod errors;
mod form;
mod routes;
mod update_envelope;

use std::sync::Arc;

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_shim::channels::Channels;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

pub use self::channel_info::{BlockChoice, ChannelInfo, ChannelStatus, ConsensusRelation};
pub(crate) use self::errors::JOIN_LATER;
pub use self::errors::{FetchError, JoinError, RemoveError, UpdateError};
pub use self::routes::router;
use crate::operations::http_server::{HttpHandle, HttpLimits, HttpServer, HttpServerError, HttpTls};

/// The default of `ChannelParticipation.MaxRequestBodySize`, the longest body of a request.
pub const BODY_BYTES_MAX: usize = 1024 * 1024;

/// The channels of a node, as the API sees them.
pub trait Registrar: Send + Sync + 'static {
    /// The channels joined here, sorted by name.
    fn list(&self) -> Vec<ChannelId>;

    /// This node's role and progress in a channel. `None` if the channel is not joined.
    fn info(&self, id: &ChannelId) -> Option<ChannelInfo>;

    /// Why this node is not doing its work for a channel. `None` if it is, or if the cause is unknown.
    fn failure(&self, _id: &ChannelId) -> Option<String> {
        None
    }

    /// The channels that the process serves. Every call is recorded in their audit log, if they have one.
    fn channels(&self) -> Option<Channels> {
        None
    }

    /// Joins a channel. The returned state is already in effect and survives a crash.
    fn join(&self, block: JoinBlock) -> BoxFuture<'_, Result<ChannelInfo, JoinError>>;

    /// Leaves a channel and begins to delete its data.
    fn remove(&self, id: ChannelId) -> BoxFuture<'_, Result<(), RemoveError>>;

    /// Submits a CONFIG_UPDATE envelope as a client would with Broadcast, and returns the channel's state.
    fn update(&self, id: ChannelId, envelope: Bytes) -> BoxFuture<'_, Result<ChannelInfo, UpdateError>>;

    /// Reads a block of the channel, encoded and with its metadata.
    fn fetch(&self, id: ChannelId, which: BlockChoice) -> BoxFuture<'_, Result<Bytes, FetchError>>;
}

/// A block that a channel can be joined with. Its form and its configuration are validated, its signatures are not.
#[derive(Clone, Debug)]
pub struct JoinBlock {
    /// The block's number; 0 for a genesis block.
    pub number: u64,
    /// The encoded block as it was received.
    pub bytes: Bytes,
    /// The configuration in the block, which names the channel.
    pub config: ChannelConfig,
}

/// Section `ChannelParticipation` of `orderer.yaml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParticipationSettings {
    /// When false, every call is answered with 503, as in Fabric v2.5. Fabric v3 has no such switch.
    pub is_enabled: bool,
    /// Longest body of a request.
    pub body_bytes_max: usize,
}

impl Default for ParticipationSettings {
    fn default() -> Self {
        Self { is_enabled: true, body_bytes_max: BODY_BYTES_MAX }
    }
}

/// Why the API cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// A client of this API can remove channels, so with TLS it must be authenticated.
    #[error("Admin.TLS.ClientAuthRequired must be true when Admin.TLS.Enabled is")]
    ClientAuthNotRequired,
    /// The socket cannot be bound, or its certificates cannot be used.
    #[error("Admin: {0}")]
    Server(#[from] HttpServerError),
}

/// Serves the API on `Admin.ListenAddress` until `stop` is cancelled.
pub async fn serve(
    address: &str,
    tls: Option<&HttpTls>,
    settings: ParticipationSettings,
    registrar: Arc<dyn Registrar>,
    stop: CancellationToken,
) -> Result<HttpHandle, AdminError> {
    if tls.is_some_and(|tls| !tls.client_auth_required) {
        return Err(AdminError::ClientAuthNotRequired);
    }
    let auditor = registrar.channels().and_then(audit::Auditor::of);
    let (mut server, mut router) = (HttpServer::bind(address, tls).await?, router(registrar, settings));
    if let Some(auditor) = auditor {
        (server, router) = auditor.attach(server, router);
    }
    let limits = HttpLimits { connections_max: ADMINISTRATORS_MAX, ..HttpLimits::default() };
    Ok(server.start(router, limits, stop))
}

/// How many connections the API serves at once. Each may hold a form in memory.
const ADMINISTRATORS_MAX: usize = 32;
