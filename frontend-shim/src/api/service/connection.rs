//! Serves client connections with HTTP/2 (fabric-channel/CONTRACT.md#transport).

use std::future::Future;
use std::num::NonZeroU32;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use replica_host::log::printable::printable;
use replica_host::net::byte_stream::ByteStream;
use replica_host::stages::Stage;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};
use tokio::net::{TcpListener, UnixListener};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::Service;
use super::connections::Connection;
use super::lenient::Lenient;
use super::streams::{NewStreams, Streams};
use super::transport::TransportLimits;
use crate::api::accept::Accept;
use crate::api::deliver::ClientConnection;
use crate::api::shared_quota::Host;
use crate::audit::Caller;
use crate::limits::{
    CANCELLED_STREAMS_WAITING_MAX, CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES, STREAMS_PER_CONNECTION_MAX,
};

impl Service {
    /// Serves plain TCP (h2c) until `shutdown`. A client that cannot be accepted is logged, and does not affect other
    /// clients.
    pub async fn serve_tcp(&self, listener: TcpListener, shutdown: CancellationToken) {
        self.serve(listener, shutdown).await;
    }

    /// Serves a Unix socket until `shutdown`.
    pub async fn serve_unix(&self, listener: UnixListener, shutdown: CancellationToken) {
        self.serve(listener, shutdown).await;
    }

    async fn serve<L: Accept>(&self, listener: L, shutdown: CancellationToken) {
        loop {
            let accepted = tokio::select! {
                () = shutdown.cancelled() => return,
                accepted = listener.accept_client() => accepted,
            };
            match accepted {
                Ok((io, address)) => {
                    let client = ClientConnection::unbound(address);
                    let service = self.clone().called_by(|| L::caller(&io, &client.address));
                    let shutdown = shutdown.clone();
                    tokio::spawn(async move { service.serve_connection(io, client, shutdown).await });
                }
                Err(error) => {
                    warn!(%error, "a client could not be accepted");
                    // Pause, because most likely no file descriptors are left, and the next `accept` would fail at
                    // once.
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Serves one connection to its end, or until `shutdown`. With TLS, `io` is the decrypted stream. Closes the
    /// connection and returns if the limit on connections is reached and none can be evicted.
    pub async fn serve_connection<IO>(&self, io: IO, client: ClientConnection, shutdown: CancellationToken)
    where
        IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        self.serve_boxed(Box::new(io), client, shutdown).await;
    }

    /// Serves one connection. The stream and the future are boxed, or each calling crate would compile the gRPC server
    /// again.
    fn serve_boxed(
        &self,
        io: Box<dyn ByteStream>,
        client: ClientConnection,
        shutdown: CancellationToken,
    ) -> BoxFuture<'_, ()> {
        Box::pin(self.admit_and_drive(io, client, shutdown))
    }

    async fn admit_and_drive(&self, io: Box<dyn ByteStream>, client: ClientConnection, shutdown: CancellationToken) {
        let slot = match self.connections.enter(Host::of(&client.address), &shutdown).await {
            Ok(slot) => slot,
            Err(reached) => {
                let (limit, why) = self.connections.limit(reached);
                let refused = self.counters.on_connection_refused(limit, format!("of {}: {why}", client.address));
                if refused.is_power_of_two() {
                    warn!(client = %client.address, refused, "refused a connection: {why}");
                }
                return;
            }
        };
        let ending = &slot.connection.ending;
        let mut io = BufReader::with_capacity(FIRST_READ_BYTES, io);
        match ending.run_until_cancelled(timeout(self.transport.preface_timeout, io.fill_buf())).await {
            Some(Ok(Ok(first))) if first.starts_with(&TLS_HANDSHAKE) => self.counters.on_tls_hello(),
            Some(Ok(Ok(first))) if !first.is_empty() => {}
            // Close a connection that sends nothing. It is a health probe, or not worth one of the limited slots for
            // connections.
            _ => return,
        }
        self.counters.on_connection_opened();
        let served = Stage::ClientSocket.follow(self.drive(io, client.clone(), Arc::clone(&slot.connection)));
        if let Err(error) = served.await {
            debug!(client = %client.address, %error, "a client's connection broke");
        }
        self.counters.on_connection_closed();
    }

    /// Counts and logs a failed TLS handshake. The line is a warning only until a peer's Deliver request has been
    /// accepted: from then on the TLS settings are known to suit peers, so a failure is the client's problem.
    pub(crate) fn on_handshake_failed(&self, client: &str, error: &rustls::Error) {
        let why = printable(&error.to_string()).into_owned();
        let failed = self.counters.on_handshake_failed(why.clone());
        if failed.is_power_of_two() && !self.counters.has_admitted_peer() {
            warn!(client, failed, "a TLS handshake has failed, and no peer has asked for blocks yet: {why}");
        } else {
            debug!("no TLS with {client}: {why}");
        }
    }

    fn drive(
        &self,
        io: BufReader<Box<dyn ByteStream>>,
        client: ClientConnection,
        served: Arc<Connection>,
    ) -> impl Future<Output = hyper::Result<()>> + use<> {
        let mut service = match self.caller {
            Some(_) => self.clone(),
            None => self.clone().called_by(|| Caller::at(&client.address)),
        };
        service.broadcast = Arc::new(self.broadcast.for_client(&client.address));
        let (service, client, mut streams) = (Arc::new(service), Arc::new(client), Streams::default());
        let streams_max = self.pools.limits.per_connection.map_or(STREAMS_PER_CONNECTION_MAX, NonZeroU32::get);
        let (ending, transport) = (served.ending.clone(), http2_with(self.transport, streams_max, streams.executor()));
        // Box the future that answers a request, because hyper and the runtime move it several times.
        let answer = service_fn(move |request| {
            Box::pin(Arc::clone(&service).answer(request, Arc::clone(&client), Arc::clone(&served)))
        });
        async move {
            let mut connection = pin!(transport.serve_connection(TokioIo::new(Lenient::new(io)), answer));
            tokio::select! {
                ended = streams.run(connection.as_mut()) => return ended,
                () = ending.cancelled() => connection.as_mut().graceful_shutdown(),
            }
            // Bound the graceful shutdown, because Deliver streams that wait for the next block never end by
            // themselves.
            timeout(SHUTDOWN_GRACE, streams.run(connection)).await.unwrap_or(Ok(()))
        }
    }
}

fn http2_with(limits: TransportLimits, streams_max: u32, executor: NewStreams) -> http2::Builder<NewStreams> {
    let mut builder = http2::Builder::new(executor);
    builder
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .max_concurrent_streams(streams_max)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_pending_accept_reset_streams(CANCELLED_STREAMS_WAITING_MAX)
        .max_local_error_reset_streams(CANCELLED_STREAMS_WAITING_MAX)
        .keep_alive_interval(limits.keepalive_interval)
        .keep_alive_timeout(limits.keepalive_timeout);
    builder
}

/// The buffer for a connection's first bytes, which are checked for a TLS handshake before HTTP/2 begins. Longer reads
/// bypass the buffer.
const FIRST_READ_BYTES: usize = 1024;
/// The first two bytes of a TLS connection: the record type "handshake" and the major version.
const TLS_HANDSHAKE: [u8; 2] = [22, 3];
/// The largest HTTP/2 frame that a client may send. It is above the default, so that large envelopes need fewer frames.
const FRAME_BYTES: u32 = 64 * 1024;
/// The most bytes of one stream that the HTTP/2 library buffers for sending.
const SEND_BUFFER_BYTES: usize = 64 * 1024;
/// Pause after a client could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How long streams may go on after a shutdown has begun.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);
