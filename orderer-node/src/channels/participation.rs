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
mod backend;
mod errors;
mod form;
mod routes;
mod update_envelope;

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

pub use self::backend::{JoinBlock, Registrar};
pub(crate) use self::errors::JOIN_LATER;
pub use self::errors::{FetchError, JoinError, RemoveError, UpdateError};
pub use self::routes::router;
use crate::http_server::{HttpHandle, HttpLimits, HttpServer, HttpServerError, HttpTls};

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

/// Serves the API on `Admin.ListenAddress` until `stop` is cancelled. `body_bytes_max` bounds the body of a request.
pub async fn serve(
    address: &str,
    tls: Option<&HttpTls>,
    body_bytes_max: usize,
    registrar: Arc<dyn Registrar>,
    stop: CancellationToken,
) -> Result<HttpHandle, AdminError> {
    if tls.is_some_and(|tls| !tls.client_auth_required) {
        return Err(AdminError::ClientAuthNotRequired);
    }
    let auditor = registrar.channels().and_then(audit::Auditor::of);
    let (mut server, mut router) = (HttpServer::bind(address, tls).await?, router(registrar, body_bytes_max));
    if let Some(auditor) = auditor {
        (server, router) = auditor.attach(server, router);
    }
    let limits = HttpLimits { connections_max: ADMINISTRATORS_MAX, ..HttpLimits::default() };
    Ok(server.start(router, limits, stop))
}

/// How many connections the API serves at once. Each may hold a form in memory.
const ADMINISTRATORS_MAX: usize = 32;
