//! The server's side of a handshake.

use std::sync::Arc;

use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};

use super::error::{TlsError, classify_io_error};
use super::limits::HANDSHAKE_TIMEOUT;

/// Completes the handshake with a client within [`HANDSHAKE_TIMEOUT`].
///
/// # Errors
/// The client does not speak TLS, speaks no protocol of ours, or is not trusted.
pub async fn accept<IO>(stream: IO, config: Arc<ServerConfig>) -> Result<tokio_rustls::server::TlsStream<IO>, TlsError>
where
    IO: AsyncRead + AsyncWrite + Unpin,
{
    let accepting = tokio_rustls::TlsAcceptor::from(config).accept(stream);
    tokio::time::timeout(HANDSHAKE_TIMEOUT, accepting).await.map_err(|_| TlsError::TimedOut)?.map_err(classify_io_error)
}
