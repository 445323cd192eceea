//! The client of a collector: OTLP over HTTP/1.1 or gRPC, with or without TLS. It follows no redirect and uses no proxy.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::{http1, http2};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue, TE};
use hyper::rt::Executor;
use hyper::{HeaderMap, Request, Uri};
use hyper_util::rt::TokioIo;
use replica_host::net::tcp;
use replica_host::tls;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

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
    _tasks: DropGuard,
}

/// Runs the tasks of one connection until that is dropped. Left alone, those of HTTP/2 keep the socket and its buffers
/// until their last frames are written, and a collector may never read them.
#[derive(Clone, Default)]
struct Tasks(CancellationToken);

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
        let stream = tcp::connect(&self.address).await?;
        self.shake_hands(stream).await
    }

    async fn shake_hands(&self, stream: impl Socket + 'static) -> anyhow::Result<Connection> {
        // Boxed, so that both protocols are compiled once.
        let io = TokioIo::new(Box::new(stream) as Box<dyn Socket>);
        let tasks = Tasks::default();
        let _tasks = tasks.0.clone().drop_guard();
        let sender = match self.protocol {
            Protocol::Http => {
                let (sender, driver) = http1::handshake(io).await?;
                tasks.execute(driver);
                Sender::Http(sender)
            }
            Protocol::Grpc => {
                let (sender, driver) = http2::handshake(tasks.clone(), io).await?;
                tasks.execute(driver);
                Sender::Grpc(sender)
            }
        };
        Ok(Connection { sender, _tasks })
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
        // A refusal may come in the headers. Only the code is read: tonic panics at details that are no base64.
        let status = body.trailers().unwrap_or(&head.headers).get("grpc-status");
        let code = tonic::Code::from_bytes(status.context("the answer is not gRPC")?.as_bytes());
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

impl<F: Future<Output: Send> + Send + 'static> Executor<F> for Tasks {
    fn execute(&self, task: F) {
        tokio::spawn(self.0.clone().run_until_cancelled_owned(task));
    }
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

const GRPC_PREFIX_BYTES: usize = 5;
const RESPONSE_BYTES_MAX: usize = 64 << 10;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use hyper::Response;
    use hyper::service::service_fn;
    use hyper_util::rt::TokioExecutor;
    use tokio::io::{AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn a_refusal_with_unreadable_details_is_a_failure_like_any_other() {
        let (collector, (ours, theirs)) = (grpc_collector(), duplex(1 << 16));
        let refuse = service_fn(|_| async {
            let response = Response::builder().header("grpc-status", 14).header("grpc-status-details-bin", "?");
            response.body(Full::<Bytes>::default())
        });
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(theirs), refuse));
        let mut connection = collector.shake_hands(ours).await.unwrap();
        let error = collector.call(&mut connection.sender, Bytes::new()).await.unwrap_err();
        assert_eq!(error.to_string(), "the answer is gRPC status Unavailable");
    }

    #[tokio::test]
    async fn a_connection_that_is_given_up_closes_although_the_collector_reads_nothing() {
        // Room for the preface of HTTP/2, and not for its first frame.
        let (ours, mut theirs) = duplex(25);
        drop(grpc_collector().shake_hands(ours).await.unwrap());
        let closing = async {
            while theirs.write(&[]).await.is_ok() {
                tokio::task::yield_now().await;
            }
        };
        timeout(Duration::from_secs(10), closing).await.unwrap();
    }

    /// It is never dialled.
    fn grpc_collector() -> Collector {
        Collector {
            address: String::new(),
            url: Uri::from_static("http://collector.invalid/export"),
            protocol: Protocol::Grpc,
            tls: None,
            headers: HeaderMap::new(),
            timeout: Duration::ZERO,
        }
    }
}
