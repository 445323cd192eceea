//! What a handler knows about the client of a request.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

/// The client of an HTTP connection. The server adds it to the extensions of every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Visitor {
    /// The client's IP address and port.
    pub peer: SocketAddr,
    /// Does the connection run over TLS?
    pub is_tls: bool,
    /// Whether the client has presented a TLS certificate. If so, the handshake has verified it.
    pub has_certificate: bool,
}

/// The client's verified TLS certificate in DER. The server adds it to the extensions of the client's requests.
#[derive(Clone, Debug)]
pub(crate) struct ClientCertificate(pub(crate) Arc<[u8]>);

/// A middleware that answers 401 to a TLS client without a certificate. On a server without TLS every client is served
/// (fabric-channel/CONTRACT.md#operations-endpoint).
pub async fn require_certificate(request: Request, next: Next) -> Response {
    let visitor = request.extensions().get::<Visitor>();
    if visitor.is_some_and(|visitor| visitor.is_tls && !visitor.has_certificate) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    next.run(request).await
}
