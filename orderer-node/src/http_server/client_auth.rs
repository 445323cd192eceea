//! What a handler knows about the client of a request.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

/// The other end of the connection; an extension of every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Visitor {
    /// Its address.
    pub peer: SocketAddr,
    /// Does the connection run over TLS?
    pub is_tls: bool,
    /// Has it presented a certificate? If so, the handshake has verified it.
    pub has_certificate: bool,
}

/// The client's verified certificate in DER; an extension of every request that came with one.
#[derive(Clone, Debug)]
pub(crate) struct ClientCertificate(pub(crate) Arc<[u8]>);

/// A layer for paths that want a client certificate where there is TLS: 401 without one. On a server without TLS every
/// client is served (fabric-channel/CONTRACT.md#operations-endpoint).
pub async fn require_certificate(request: Request, next: Next) -> Response {
    let visitor = request.extensions().get::<Visitor>();
    if visitor.is_some_and(|visitor| visitor.is_tls && !visitor.has_certificate) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    next.run(request).await
}
