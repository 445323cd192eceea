//! The channel participation API, by which `osnadmin` or any HTTP client manages a node's channels.
//!
//! This module knows paths, forms, statuses and texts (fabric-channel/CONTRACT.md#participation-api); a [`Registrar`]
//! knows the channels. Requests are validated in the same order as by Fabric's orderer: method and content type,
//! `Accept`, names, body, and last the channel itself.
//!
//! A request whose body is too long, is no form or comes too slowly changes nothing. A join or removal that has begun
//! finishes even if its caller goes away.

mod answer;
mod audit;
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

pub(crate) use self::errors::JOIN_LATER;
pub use self::errors::{FetchError, JoinError, RemoveError, UpdateError};
pub use self::routes::router;
pub use crate::channel_table::info::{BlockChoice, ChannelInfo, ChannelStatus, ConsensusRelation};
use crate::http_server::{HttpHandle, HttpLimits, HttpServer, HttpServerError, HttpTls};

/// Longest body of a request if the configuration says nothing else: `ChannelParticipation.MaxRequestBodySize`.
pub const BODY_BYTES_MAX: usize = 1024 * 1024;

/// The channels of a node, as the API sees them.
pub trait Registrar: Send + Sync + 'static {
    /// The channels joined here, sorted by name.
    fn list(&self) -> Vec<ChannelId>;

    /// What a channel is to this node; `None` if it has not joined it.
    fn info(&self, id: &ChannelId) -> Option<ChannelInfo>;

    /// Why this node does not do its work for a channel, if that is so and the cause is known.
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

    /// An encoded block with its metadata.
    fn fetch(&self, id: ChannelId, which: BlockChoice) -> BoxFuture<'_, Result<Bytes, FetchError>>;
}

/// A block that a channel can be joined with. Its form and its configuration are validated, its signatures are not.
#[derive(Clone, Debug)]
pub struct JoinBlock {
    /// Its number; 0 for a genesis block.
    pub number: u64,
    /// The block as it came.
    pub bytes: Bytes,
    /// The configuration in it, which names the channel.
    pub config: ChannelConfig,
}

/// Section `ChannelParticipation` of `orderer.yaml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParticipationSettings {
    /// v2.5 has a switch; when it is off, every call is answered with 503. v3 has none and is always on.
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
    /// The socket or its certificates.
    #[error("Admin: {0}")]
    Server(#[from] HttpServerError),
}

/// Serves the API on `Admin.ListenAddress` until `stop` is cancelled.
///
/// # Errors
/// [`AdminError`].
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

/// Connections at once. Each may hold a form in memory.
const ADMINISTRATORS_MAX: usize = 32;
