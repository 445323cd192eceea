//! Connections to an ordering service over TLS, TCP or a Unix socket.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use frontend_shim::api::client::AtomicBroadcastClient;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use replica_host::net::byte_stream::ByteStream;
use replica_host::net::tcp;
use replica_host::tls::identity::{TlsIdentity, load_certificates};
use replica_host::tls::{self, ALPN_GRPC, ServerTrust};
use rustls::ClientConfig;
use rustls_pki_types::CertificateDer;
use tokio::net::UnixStream;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;

/// How long connecting may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The address of an ordering service, with its transport. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Endpoint {
    name: String,
    transport: Transport,
}

#[derive(Clone, Debug)]
enum Transport {
    Tls { address: String, dialled: String, config: Arc<ClientConfig> },
    Tcp { address: String },
    Unix { path: PathBuf },
}

/// An HTTP/2 connection. Clones share it; each stream is opened separately.
#[derive(Clone, Debug)]
pub struct Connection {
    name: Arc<str>,
    channel: tonic::transport::Channel,
}

/// Why a call got no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// TLS files or a signing key that cannot be used.
    #[error("{0}")]
    Material(String),
    /// The connection could not be established.
    #[error("cannot connect to {endpoint}: {why}")]
    Connect {
        /// The address or path that was dialled.
        endpoint: String,
        /// The innermost cause.
        why: String,
    },
    /// The stream failed, or ended before the answer.
    #[error("{endpoint}: the stream ended: {why}")]
    Closed {
        /// The address or path of the server.
        endpoint: String,
        /// The server's message, or the local cause.
        why: String,
    },
    /// The server refused or aborted a Deliver request.
    #[error("{endpoint}: Deliver ended with status {status}")]
    Status {
        /// The address or path of the server.
        endpoint: String,
        /// The name of the status, such as `NOT_FOUND`.
        status: String,
    },
    /// The server's answer does not parse, or matches no request.
    #[error("{endpoint}: an answer does not parse")]
    Malformed {
        /// The address or path of the server.
        endpoint: String,
    },
}

impl Endpoint {
    /// TLS to `host:port`, trusting the CAs in the PEM file `ca`. Presents `identity` if the server asks for one.
    ///
    /// # Errors
    /// [`ClientError::Material`] names the file.
    pub fn tls(address: &str, ca: &Path, identity: Option<&TlsIdentity>) -> Result<Self, ClientError> {
        let authorities = load_certificates(ca).map_err(|error| ClientError::Material(error.to_string()))?;
        Self::trusting(address, authorities, identity)
    }

    /// TLS to `host:port`, trusting these CAs. Presents `identity` if the server asks for one.
    ///
    /// # Errors
    /// [`ClientError::Material`] names the unusable certificate or key.
    pub fn trusting(
        address: &str,
        authorities: Vec<CertificateDer<'static>>,
        identity: Option<&TlsIdentity>,
    ) -> Result<Self, ClientError> {
        let config = tls::client_config(identity, ALPN_GRPC, ServerTrust::Authorities(authorities));
        let config = config.map_err(|error| ClientError::Material(error.to_string()))?;
        Ok(Self {
            name: address.to_owned(),
            transport: Transport::Tls { address: address.to_owned(), dialled: address.to_owned(), config },
        })
    }

    /// Plaintext TCP to `host:port`.
    #[must_use]
    pub fn tcp(address: &str) -> Self {
        Self { name: address.to_owned(), transport: Transport::Tcp { address: address.to_owned() } }
    }

    /// Plaintext over the Unix socket at `path`.
    #[must_use]
    pub fn unix(path: &Path) -> Self {
        Self { name: path.display().to_string(), transport: Transport::Unix { path: path.to_owned() } }
    }

    /// Dials `other` (`host:port`) instead of the endpoint's address. The server's name stays the same.
    pub(crate) fn via(mut self, other: &str) -> Self {
        if let Transport::Tls { dialled, .. } | Transport::Tcp { address: dialled } = &mut self.transport {
            other.clone_into(dialled);
        }
        self
    }

    pub(crate) const fn is_tls(&self) -> bool {
        matches!(self.transport, Transport::Tls { .. })
    }

    /// The address or socket path, as errors show it.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Opens an HTTP/2 connection, or fails after five seconds.
    pub async fn connect(&self) -> Result<Connection, ClientError> {
        let failed = |why: String| ClientError::Connect { endpoint: self.name.clone(), why };
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, self.transport.clone().open_channel()).await;
        let channel = connected
            .map_err(|_| failed(format!("no answer within {} s", CONNECT_TIMEOUT.as_secs())))?
            .map_err(|error| failed(innermost(&error)))?;
        Ok(Connection { name: self.name.as_str().into(), channel })
    }

    /// Opens the TLS, TCP or Unix stream without HTTP/2, or fails after five seconds.
    pub async fn dial(&self) -> Result<Box<dyn ByteStream>, ClientError> {
        let failed = |why: String| ClientError::Connect { endpoint: self.name.clone(), why };
        let dialled = tokio::time::timeout(CONNECT_TIMEOUT, self.transport.clone().connect()).await;
        let dialled = dialled.map_err(|_| failed(format!("no answer within {} s", CONNECT_TIMEOUT.as_secs())))?;
        dialled.map(TokioIo::into_inner).map_err(|error| failed(innermost(&error)))
    }

    /// The scheme and authority for the URIs of requests, such as `https://host:port`.
    pub fn origin(&self) -> String {
        match &self.transport {
            Transport::Tls { address, .. } => format!("https://{address}"),
            Transport::Tcp { address } => format!("http://{address}"),
            Transport::Unix { .. } => "http://localhost".to_owned(),
        }
    }
}

impl Connection {
    /// The address or socket path of the server.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The gRPC channel, for calls to other services of the same server. Clones share the connection.
    #[must_use]
    pub fn channel(&self) -> tonic::transport::Channel {
        self.channel.clone()
    }

    pub fn client(&self) -> AtomicBroadcastClient {
        AtomicBroadcastClient::new(self.channel.clone())
    }

    pub fn closed(&self, why: impl Into<String>) -> ClientError {
        ClientError::Closed { endpoint: self.name.to_string(), why: why.into() }
    }

    pub fn malformed(&self) -> ClientError {
        ClientError::Malformed { endpoint: self.name.to_string() }
    }
}

/// The text of the root cause, which the outer errors only wrap.
fn innermost(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => innermost(source),
        None => error.to_string(),
    }
}

/// Lets tonic open its connection over our own transport. The URI that tonic passes is ignored.
#[derive(Clone)]
struct Connector(Transport);

impl Transport {
    /// Opens the gRPC channel. The future is boxed, or each crate that connects would compile the HTTP/2 client again.
    fn open_channel(self) -> BoxFuture<'static, Result<tonic::transport::Channel, tonic::transport::Error>> {
        // The URI only fills the authority of requests; the connector chooses the destination.
        let settings = tonic::transport::Endpoint::from_static("http://localhost")
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        Box::pin(async move { settings.connect_with_connector(Connector(self)).await })
    }

    async fn connect(self) -> io::Result<TokioIo<Box<dyn ByteStream>>> {
        let stream: Box<dyn ByteStream> = match self {
            Self::Tls { address, dialled, config } => {
                Box::new(tls::dial_via(&address, &dialled, config).await.map_err(io::Error::other)?)
            }
            Self::Tcp { address } => Box::new(tcp::connect(&address).await?),
            Self::Unix { path } => Box::new(UnixStream::connect(path).await?),
        };
        Ok(TokioIo::new(stream))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn ByteStream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(self.0.clone().connect())
    }
}

/// The HTTP/2 stream window. Large enough that a block of usual size arrives without waiting for flow-control credit.
const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
pub const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
