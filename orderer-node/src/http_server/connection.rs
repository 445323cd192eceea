//! Serves one HTTP connection: the TLS handshake, then its requests in turn, with timeouts.

use std::fmt;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use replica_host::tls;
use replica_host::tls::TlsError;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::client_auth::{ClientCertificate, Visitor};
use super::limits::HttpLimits;

/// A server's TLS configuration, with a callback for clients whose handshake is refused.
#[derive(Clone)]
pub(super) struct Handshake {
    pub(super) config: Arc<rustls::ServerConfig>,
    pub(super) on_refused: Option<Arc<OnRefused>>,
}

pub(super) type OnRefused = dyn Fn(SocketAddr, &TlsError) + Send + Sync;

impl fmt::Debug for Handshake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handshake").field("config", &self.config).finish_non_exhaustive()
    }
}

/// Serves one connection to its end.
pub(super) async fn serve(
    stream: TcpStream,
    peer: SocketAddr,
    tls: Option<Handshake>,
    router: Router,
    limits: HttpLimits,
    stop: CancellationToken,
) {
    let Some(tls) = tls else {
        let visitor = Visitor { peer, is_tls: false, has_certificate: false };
        return answer(stream, visitor, None, router, limits, stop).await;
    };
    match stop.run_until_cancelled(tls::accept(stream, tls.config)).await {
        Some(Ok(stream)) => {
            let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let certificate = shown.map(|certificate| ClientCertificate(Arc::from(&certificate[..])));
            let visitor = Visitor { peer, is_tls: true, has_certificate: certificate.is_some() };
            answer(stream, visitor, certificate, router, limits, stop).await;
        }
        Some(Err(error)) => {
            tracing::debug!(%peer, %error, "no HTTP connection");
            // Report only TLS protocol errors. A TCP probe that connects and closes again is no refused client.
            if let (Some(report), TlsError::Protocol(_)) = (&tls.on_refused, &error) {
                report(peer, &error);
            }
        }
        None => {}
    }
}

async fn answer<IO>(
    io: IO,
    visitor: Visitor,
    certificate: Option<ClientCertificate>,
    router: Router,
    limits: HttpLimits,
    stop: CancellationToken,
) where
    IO: AsyncRead + AsyncWrite + Unpin,
{
    let deadline = Arc::new(Deadline::after(limits.write_time_max));
    let begun = Arc::clone(&deadline);
    let inner = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<Incoming>| {
        begun.set(limits.write_time_max);
        request.extensions_mut().insert(visitor);
        if let Some(certificate) = &certificate {
            request.extensions_mut().insert(certificate.clone());
        }
        inner.call(request)
    });
    let mut connection = pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(limits.read_time_max)
            .max_buf_size(BUFFER_BYTES_MAX)
            .serve_connection(TokioIo::new(io), service)
    );
    let mut is_stopping = false;
    loop {
        tokio::select! {
            ended = connection.as_mut() => {
                if let Err(error) = ended {
                    tracing::debug!(peer = %visitor.peer, %error, "an HTTP connection ended");
                }
                return;
            }
            () = stop.cancelled(), if !is_stopping => {
                is_stopping = true;
                connection.as_mut().graceful_shutdown();
                deadline.set(limits.stop_time_max);
            }
            () = deadline.passed() => {
                tracing::debug!(peer = %visitor.peer, "an HTTP request took too long");
                return;
            }
        }
    }
}

/// The time by which the latest request must be answered, or its connection is closed. A connection that is idle
/// between requests is closed earlier, by the read timeout.
struct Deadline(Mutex<Instant>);

impl Deadline {
    fn after(time: Duration) -> Self {
        Self(Mutex::new(Instant::now() + time))
    }

    fn set(&self, time: Duration) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now() + time;
    }

    /// Waits until the deadline has passed. A later deadline is noticed when the old one passes, an earlier one is not.
    /// Only the server's shutdown sets an earlier one, and it calls this method again.
    async fn passed(&self) {
        loop {
            let at = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
            if at <= Instant::now() {
                return;
            }
            sleep_until(at).await;
        }
    }
}

/// The size of a connection's buffer, which limits a request's headers and the part of an answer that waits to be
/// written.
const BUFFER_BYTES_MAX: usize = 64 << 10;
