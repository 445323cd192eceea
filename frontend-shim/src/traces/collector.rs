//! The client of a collector: OTLP over HTTP/1.1 or gRPC, with or without TLS. It follows no redirect and uses no
//! proxy.
//!
//! A `Retry-After` in seconds is honoured within the timeout. A longer one drops the batch, and does not delay the
//! next. gRPC's `RetryInfo` is not read.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::{http1, http2};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue, RETRY_AFTER, TE, USER_AGENT};
use hyper::rt::Executor;
use hyper::{HeaderMap, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use replica_host::net::byte_stream::ByteStream;
use replica_host::net::tcp;
use replica_host::tls;
use rustls::ClientConfig;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Where spans go, and how.
pub(super) struct Collector {
    /// `host:port`.
    pub(super) address: String,
    /// The collector's URL, including the path for exports.
    pub(super) url: Uri,
    pub(super) protocol: Protocol,
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// The headers of each request. They may hold secrets.
    pub(super) headers: HeaderMap,
    /// The time for one export, including connecting and retries.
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

/// Runs the tasks of one connection until the connection is dropped. Otherwise HTTP/2's tasks would keep the socket and
/// its buffers until their last frames are written, and a collector may never read them.
#[derive(Clone, Default)]
struct Tasks(CancellationToken);

enum Sender {
    Http(http1::SendRequest<Full<Bytes>>),
    Grpc(http2::SendRequest<Full<Bytes>>),
}

impl Collector {
    /// Sends an encoded request, and returns the encoded response. The connection is kept only after a success. As OTLP
    /// demands, the request is retried after a transient failure, with growing pauses, until the timeout.
    pub(super) async fn export(&self, kept: &mut Option<Connection>, message: Vec<u8>) -> anyhow::Result<Bytes> {
        let body = Bytes::from(match self.protocol {
            Protocol::Http => message,
            Protocol::Grpc => [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat(),
        });
        let (deadline, mut pause) = (Instant::now() + self.timeout, FIRST_PAUSE);
        loop {
            let attempt = timeout_at(deadline, self.attempt(kept, body.clone())).await;
            let error = match attempt.map_err(|_| anyhow!("no answer within {:?}", self.timeout))? {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            // The jitter keeps the nodes from coming back together.
            let jittered = pause.mul_f64(1.0 + f64::from(RandomState::new().hash_one(()) as u8) / 512.0);
            let wait = match error.downcast_ref() {
                Some(Refusal { retry: Retry::Never, .. }) => return Err(error),
                Some(Refusal { retry: Retry::After(asked), .. }) => jittered.max(*asked),
                _ => jittered,
            };
            if wait >= deadline.saturating_duration_since(Instant::now()) {
                return Err(error);
            }
            sleep(wait).await;
            pause *= 2;
        }
    }

    async fn attempt(&self, kept: &mut Option<Connection>, body: Bytes) -> anyhow::Result<Bytes> {
        let mut open = kept.take();
        // The collector may have closed the connection while it was idle.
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
    }

    async fn connect(&self) -> anyhow::Result<Connection> {
        if let Some(config) = &self.tls {
            return self.shake_hands(Box::new(tls::dial(&self.address, Arc::clone(config)).await?)).await;
        }
        self.shake_hands(Box::new(tcp::connect(&self.address).await?)).await
    }

    async fn shake_hands(&self, stream: Box<dyn ByteStream>) -> anyhow::Result<Connection> {
        let io = TokioIo::new(stream);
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
        headers
            .entry(USER_AGENT)
            .or_insert(HeaderValue::from_static(concat!("fabric-orderer/", env!("CARGO_PKG_VERSION"))));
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
        ensure!(head.status.is_success(), Refusal::of_http(head.status, &head.headers));
        // Never retry an unreadable success: the collector has taken the spans, or may have.
        let unreadable = |error| Refusal { what: format!("unreadable: {error}"), retry: Retry::Never };
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(unreadable)?;
        if self.protocol == Protocol::Http {
            return Ok(body.to_bytes());
        }
        // A refusal may come in the headers. Only the code is read: tonic panics at details that are no base64.
        let status = body.trailers().unwrap_or(&head.headers).get("grpc-status");
        let code = tonic::Code::from_bytes(
            status.ok_or(Refusal { what: "not gRPC".to_owned(), retry: Retry::Never })?.as_bytes(),
        );
        ensure!(code == tonic::Code::Ok, Refusal::of_grpc(code));
        let framed = body.to_bytes();
        Ok(framed.slice(GRPC_PREFIX_BYTES.min(framed.len())..))
    }
}

/// An answer that is no success.
#[derive(Debug, thiserror::Error)]
#[error("the answer is {what}")]
struct Refusal {
    what: String,
    retry: Retry,
}

#[derive(Debug)]
enum Retry {
    Never,
    After(Duration),
}

impl Refusal {
    fn of_http(status: StatusCode, headers: &HeaderMap) -> Self {
        let asked = headers.get(RETRY_AFTER).and_then(|seconds| seconds.to_str().ok()?.parse().ok());
        let retry = match status.as_u16() {
            429 | 502..=504 => Retry::After(Duration::from_secs(asked.unwrap_or(0))),
            _ => Retry::Never,
        };
        Self { what: format!("HTTP {status}"), retry }
    }

    fn of_grpc(code: tonic::Code) -> Self {
        use tonic::Code::{Aborted, Cancelled, DataLoss, DeadlineExceeded, OutOfRange, Unavailable};
        let is_transient = matches!(code, Cancelled | DeadlineExceeded | Aborted | OutOfRange | Unavailable | DataLoss);
        let retry = if is_transient { Retry::After(Duration::ZERO) } else { Retry::Never };
        Self { what: format!("gRPC status {code:?}"), retry }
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

const FIRST_PAUSE: Duration = Duration::from_millis(250);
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

    #[tokio::test(start_paused = true)]
    async fn a_refusal_with_unreadable_details_is_a_failure_like_any_other() {
        let (collector, (ours, theirs)) = (grpc_collector(), duplex(1 << 16));
        let refuse = service_fn(|_| async {
            let response = Response::builder().header("grpc-status", 14).header("grpc-status-details-bin", "?");
            response.body(Full::<Bytes>::default())
        });
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(theirs), refuse));
        let mut connection = collector.shake_hands(Box::new(ours)).await.unwrap();
        let error = collector.call(&mut connection.sender, Bytes::new()).await.unwrap_err();
        assert_eq!(error.to_string(), "the answer is gRPC status Unavailable");
    }

    #[tokio::test]
    async fn a_connection_that_is_given_up_closes_although_the_collector_reads_nothing() {
        // Space for the preface of HTTP/2, and not for its first frame.
        let (ours, mut theirs) = duplex(25);
        drop(grpc_collector().shake_hands(Box::new(ours)).await.unwrap());
        let closing = async {
            while theirs.write(&[]).await.is_ok() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), closing).await.unwrap();
    }

    #[tokio::test]
    async fn an_export_is_repeated_after_503_and_not_after_400() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, timeout) = (listener.local_addr().unwrap().to_string(), Duration::from_secs(60));
        let collector = Collector { address, protocol: Protocol::Http, timeout, ..grpc_collector() };
        tokio::spawn(async move {
            for status in [503, 200, 400, 200] {
                let answer =
                    service_fn(
                        move |_| async move { Response::builder().status(status).body(Full::<Bytes>::default()) },
                    );
                let connection = TokioIo::new(listener.accept().await.unwrap().0);
                tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(connection, answer));
            }
        });
        collector.export(&mut None, Vec::new()).await.unwrap();
        let error = collector.export(&mut None, Vec::new()).await.unwrap_err();
        assert_eq!(error.to_string(), "the answer is HTTP 400 Bad Request");
    }

    /// A gRPC collector that is never dialled.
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
