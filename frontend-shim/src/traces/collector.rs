//! The client of a collector: OTLP over HTTP/1.1 or gRPC, with or without TLS. It follows no redirect and uses no proxy.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::{http1, http2};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue, TE};
use hyper::{HeaderMap, Request, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use replica_host::tls;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

/// Where spans go, and how.
pub(super) struct Collector {
    /// `host:port`.
    pub(super) address: String,
    /// With the path of an export.
    pub(super) url: Uri,
    pub(super) protocol: Protocol,
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// They may hold secrets.
    pub(super) headers: HeaderMap,
    /// For one export, with its connecting.
    pub(super) timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Http,
    Grpc,
}

pub(super) struct Connection {
    sender: Sender,
    _driver: AbortOnDropHandle<hyper::Result<()>>,
}

enum Sender {
    Http(http1::SendRequest<Full<Bytes>>),
    Grpc(http2::SendRequest<Full<Bytes>>),
}

impl Collector {
    /// Sends an encoded request, and gives the encoded response. A connection is kept only after a success.
    pub(super) async fn export(&self, kept: &mut Option<Connection>, message: Vec<u8>) -> anyhow::Result<Bytes> {
        let body = Bytes::from(match self.protocol {
            Protocol::Http => message,
            Protocol::Grpc => [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat(),
        });
        let exporting = async {
            let mut open = kept.take();
            // The collector may have closed it while it was idle.
            if let Some(connection) = &mut open
                && connection.sender.ready().await.is_err()
            {
                open = None;
            }
            let mut connection = match open {
                Some(connection) => connection,
                None => self.connect().await?,
            };
            let response = self.call(&mut connection.sender, body).await?;
            *kept = Some(connection);
            Ok(response)
        };
        timeout(self.timeout, exporting).await.map_err(|_| anyhow!("no answer within {:?}", self.timeout))?
    }

    async fn connect(&self) -> anyhow::Result<Connection> {
        if let Some(config) = &self.tls {
            return self.shake_hands(tls::dial(&self.address, Arc::clone(config)).await?).await;
        }
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        self.shake_hands(stream).await
    }

    async fn shake_hands(&self, stream: impl Socket + 'static) -> anyhow::Result<Connection> {
        // Boxed, so that both protocols are compiled once.
        let io = TokioIo::new(Box::new(stream) as Box<dyn Socket>);
        let (sender, driver) = match self.protocol {
            Protocol::Http => http1::handshake(io).await.map(|(it, driver)| (Sender::Http(it), tokio::spawn(driver))),
            Protocol::Grpc => {
                let shaken = http2::handshake(TokioExecutor::new(), io).await;
                shaken.map(|(it, driver)| (Sender::Grpc(it), tokio::spawn(driver)))
            }
        }?;
        Ok(Connection { sender, _driver: AbortOnDropHandle::new(driver) })
    }

    async fn call(&self, sender: &mut Sender, body: Bytes) -> anyhow::Result<Bytes> {
        let mut request = Request::post(self.url.clone()).body(Full::new(body))?;
        let headers = request.headers_mut();
        headers.clone_from(&self.headers);
        let response = match sender {
            Sender::Http(sender) => {
                headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
                headers.entry(HOST).or_insert(self.url.authority().context("no host")?.as_str().parse()?);
                *request.uri_mut() = self.url.path_and_query().context("no path")?.clone().into();
                sender.send_request(request).await?
            }
            Sender::Grpc(sender) => {
                headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
                headers.insert(TE, HeaderValue::from_static("trailers"));
                sender.send_request(request).await?
            }
        };
        let (head, body) = response.into_parts();
        ensure!(head.status.is_success(), "the answer is HTTP {}", head.status);
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(|error| anyhow!(error))?;
        if self.protocol == Protocol::Http {
            return Ok(body.to_bytes());
        }
        // A refusal may come in the headers.
        let status = tonic::Status::from_header_map(body.trailers().unwrap_or(&head.headers));
        let code = status.context("the answer is not gRPC")?.code();
        ensure!(code == tonic::Code::Ok, "the answer is gRPC status {code:?}");
        let framed = body.to_bytes();
        Ok(framed.slice(GRPC_PREFIX_BYTES.min(framed.len())..))
    }
}

impl Sender {
    async fn ready(&mut self) -> hyper::Result<()> {
        match self {
            Self::Http(sender) => sender.ready().await,
            Self::Grpc(sender) => sender.ready().await,
        }
    }
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

const GRPC_PREFIX_BYTES: usize = 5;
const RESPONSE_BYTES_MAX: usize = 64 << 10;
