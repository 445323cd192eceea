//! Carries the requests of `opentelemetry-otlp` to the collector, over HTTP/1.1 or gRPC. It follows no redirect and
//! uses no proxy.
//!
//! The library's own transports report neither the rejected spans nor why an HTTP connection failed, and the one for
//! gRPC panics at status details that are not base64. Both protocols carry the same messages, so the library always
//! speaks HTTP, and this module adds the prefix and reads the status of gRPC.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{CONTENT_TYPE, HeaderValue, TE};
use hyper::http::response::Parts;
use hyper::rt::Executor;
use hyper::{HeaderMap, Request, Response, StatusCode, Uri};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message as _;
use replica_host::net::byte_stream::ByteStream;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Code;
use tower::util::BoxCloneSyncService;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Http,
    Grpc,
}

/// Opens a connection to the collector.
pub(super) type Connector = Arc<dyn Fn() -> BoxFuture<'static, Result<Box<dyn Stream>, HttpError>> + Send + Sync>;

/// A [`Connector`] in the form that hyper takes.
type ConnectorService = BoxCloneSyncService<Uri, TokioIo<Box<dyn Stream>>, HttpError>;

/// A [`ByteStream`] as a local trait, because the orphan rule forbids implementing [`Connection`] for the foreign one.
pub(super) trait Stream: ByteStream {}

impl<IO: ByteStream> Stream for IO {}

impl Connection for Box<dyn Stream> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

/// The HTTP client through which `opentelemetry-otlp` reaches the collector. It serves one request at a time.
pub(super) struct Transport {
    connector: Connector,
    protocol: Protocol,
    headers: HeaderMap,
    /// The open connection. It is kept only after a success, so that a connection that hangs is not used again.
    pool: Mutex<Option<Pool>>,
    outcome: Mutex<Option<Outcome>>,
}

/// How many spans of a request the collector has rejected, or why the request has failed.
type Outcome = Result<u64, String>;

struct Pool {
    client: Client<ConnectorService, Full<Bytes>>,
    _tasks: DropGuard,
}

/// The executor for the HTTP client's background tasks, which cancels them when the connection pool is dropped.
/// Otherwise HTTP/2's tasks would keep the socket and its buffers until their last frames are written, and a collector
/// may never read them.
#[derive(Clone)]
struct Tasks(CancellationToken);

/// A request that has failed.
struct Failure {
    why: String,
    /// The HTTP response from which `opentelemetry-otlp` decides whether and when to retry the request.
    answer: Box<Response<Bytes>>,
}

impl Transport {
    pub(super) fn new(connector: Connector, protocol: Protocol, headers: HeaderMap) -> Self {
        Self { connector, protocol, headers, pool: Mutex::default(), outcome: Mutex::default() }
    }

    /// The outcome of the last request that has ended.
    pub(super) fn take_outcome(&self) -> Option<Outcome> {
        lock(&self.outcome).take()
    }

    fn new_pool(&self) -> Pool {
        let (connector, tasks) = (Arc::clone(&self.connector), CancellationToken::new());
        let service = BoxCloneSyncService::new(tower::service_fn(move |_: Uri| connector().map_ok(TokioIo::new)));
        let client = Client::builder(Tasks(tasks.clone())).http2_only(self.protocol == Protocol::Grpc).build(service);
        Pool { client, _tasks: tasks.drop_guard() }
    }

    /// Sends one request, and returns the encoded response.
    async fn call(&self, pool: &Pool, mut request: Request<Bytes>) -> Result<Bytes, Failure> {
        request.headers_mut().extend(self.headers.clone());
        if self.protocol == Protocol::Grpc {
            request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
            request.headers_mut().insert(TE, HeaderValue::from_static("trailers"));
            request = request.map(|body| [&[0][..], &(body.len() as u32).to_be_bytes(), &body].concat().into());
        }
        let response = pool.client.request(request.map(Full::new)).await;
        let (head, body) =
            response.map_err(|error| Failure::temporary(format!("{:#}", anyhow::Error::new(error))))?.into_parts();
        if !head.status.is_success() {
            return Err(Failure::of_http(head));
        }
        // Never retry after a successful HTTP status with an unreadable body: the collector has taken the spans, or may
        // have.
        let unreadable = |error| Failure::permanent(format!("the answer is unreadable: {error}"));
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(unreadable)?;
        if self.protocol == Protocol::Http {
            return Ok(body.to_bytes());
        }
        // Read the gRPC status from the trailers, or from the headers if there are none: a refusal may consist of
        // headers only.
        let status = body.trailers().unwrap_or(&head.headers).get("grpc-status");
        match status.map(|status| Code::from_bytes(status.as_bytes())) {
            Some(Code::Ok) => {
                let framed = body.to_bytes();
                Ok(framed.slice(GRPC_PREFIX_BYTES.min(framed.len())..))
            }
            Some(code) => Err(Failure::of_grpc(code)),
            None => Err(Failure::permanent("the answer is not gRPC".to_owned())),
        }
    }
}

#[tonic::async_trait]
impl HttpClient for Transport {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let pool = lock(&self.pool).take().unwrap_or_else(|| self.new_pool());
        let (outcome, answer) = match self.call(&pool, request).await {
            Ok(body) => {
                *lock(&self.pool) = Some(pool);
                (Ok(rejected_spans(&body)), Response::new(body))
            }
            Err(Failure { why, answer }) => (Err(why), *answer),
        };
        *lock(&self.outcome) = Some(outcome);
        Ok(answer)
    }
}

/// Leaves out the headers, which may hold secrets.
impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").field("protocol", &self.protocol).finish_non_exhaustive()
    }
}

impl Failure {
    fn temporary(why: String) -> Self {
        Self::new(why, StatusCode::SERVICE_UNAVAILABLE)
    }

    fn permanent(why: String) -> Self {
        Self::new(why, StatusCode::BAD_REQUEST)
    }

    fn of_http(head: Parts) -> Self {
        let why = format!("the answer is HTTP {}", head.status);
        let mut failure = match head.status {
            // Report 502 and 504 as 503. `opentelemetry-otlp` retries them too, but would not read their `Retry-After`
            // header.
            StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT => Self::temporary(why),
            status => Self::new(why, status),
        };
        *failure.answer.headers_mut() = head.headers;
        failure
    }

    fn of_grpc(code: Code) -> Self {
        use Code::{Aborted, Cancelled, DataLoss, DeadlineExceeded, OutOfRange, Unavailable};
        let why = format!("the answer is gRPC status {code:?}");
        match code {
            Cancelled | DeadlineExceeded | Aborted | OutOfRange | Unavailable | DataLoss => Self::temporary(why),
            _ => Self::permanent(why),
        }
    }

    fn new(why: String, status: StatusCode) -> Self {
        let mut answer = Box::<Response<Bytes>>::default();
        *answer.status_mut() = status;
        Self { why, answer }
    }
}

impl<F: Future<Output: Send> + Send + 'static> Executor<F> for Tasks {
    fn execute(&self, task: F) {
        tokio::spawn(self.0.clone().run_until_cancelled_owned(task));
    }
}

fn rejected_spans(response: &[u8]) -> u64 {
    let partial = ExportTraceServiceResponse::decode(response).ok().and_then(|it| it.partial_success);
    partial.and_then(|it| it.rejected_spans.try_into().ok()).unwrap_or(0)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const GRPC_PREFIX_BYTES: usize = 5;
const RESPONSE_BYTES_MAX: usize = 64 << 10;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt as _;
    use tokio::io::{AsyncWriteExt as _, duplex};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_connection_that_is_given_up_closes_although_the_collector_reads_nothing() {
        // Space for the preface of HTTP/2, and not for its first frame.
        let (ours, mut theirs) = duplex(25);
        let ours = Mutex::new(Some(ours));
        let connector: Connector = Arc::new(move || {
            let stream: Box<dyn Stream> = Box::new(lock(&ours).take().unwrap());
            std::future::ready(Ok(stream)).boxed()
        });
        let transport = Transport::new(connector, Protocol::Grpc, HeaderMap::new());
        let request = Request::post("http://collector.invalid/export").body(Bytes::new()).unwrap();
        timeout(Duration::from_millis(100), transport.send_bytes(request)).await.unwrap_err();
        let closing = async {
            while theirs.write(&[]).await.is_ok() {
                tokio::task::yield_now().await;
            }
        };
        timeout(Duration::from_secs(10), closing).await.unwrap();
    }
}
