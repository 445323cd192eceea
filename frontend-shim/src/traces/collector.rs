//! The client of an OpenTelemetry collector: `opentelemetry-otlp` encodes the spans and retries a request, over our
//! [`Transport`].

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use futures::FutureExt as _;
use hyper::{HeaderMap, Uri};
use opentelemetry_otlp::{ExporterBuildError, RetryPolicy, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use replica_host::net::tcp;
use replica_host::tls;
use rustls::ClientConfig;
use tokio::time::timeout;

use super::transport::{Connector, Protocol, Stream, Transport};

/// The address, protocol and credentials of the OpenTelemetry collector that receives the spans.
pub(super) struct Collector {
    /// The collector's address, as `host:port`.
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

/// Exports spans to one collector, one request at a time.
pub(super) struct Client {
    /// The collector's address, as `host:port`.
    pub(super) address: String,
    exporter: opentelemetry_otlp::SpanExporter,
    transport: Arc<Transport>,
    timeout: Duration,
}

impl Client {
    /// Builds the client, which connects only at the first export.
    pub(super) fn new(collector: Collector, resource: &Resource) -> Result<Self, ExporterBuildError> {
        let Collector { address, url, protocol, tls, headers, timeout } = collector;
        let transport = Arc::new(Transport::new(connector(address.clone(), tls), protocol, headers));
        // Retry a failed export any number of times, until the export's timeout ends it.
        let retries = RetryPolicy::recommended()
            .with_max_retries(usize::MAX)
            .with_initial_delay(FIRST_PAUSE)
            .with_max_delay(timeout);
        let mut exporter = opentelemetry_otlp::SpanExporter::builder()
            .with_http()
            .with_shared_http_client(transport.clone())
            .with_protocol(opentelemetry_otlp::Protocol::HttpBinary)
            .with_endpoint(url.to_string())
            .with_timeout(timeout)
            .with_retry_policy(retries)
            .build()?;
        exporter.set_resource(resource);
        Ok(Self { address, exporter, transport, timeout })
    }

    /// Sends the spans in one request. Returns how many of them the collector has rejected.
    pub(super) async fn export(&self, spans: Vec<SpanData>) -> anyhow::Result<u64> {
        // Apply the timeout here too, because `opentelemetry-otlp` looks at its own timeout only between attempts.
        let exported = timeout(self.timeout, self.exporter.export(spans)).await;
        match (exported, self.transport.take_outcome()) {
            (Err(_), _) => Err(anyhow!("no answer within {:?}", self.timeout)),
            (Ok(_), Some(outcome)) => outcome.map_err(anyhow::Error::msg),
            (Ok(unsent), None) => Ok(unsent.map(|()| 0)?),
        }
    }
}

fn connector(address: String, config: Option<Arc<ClientConfig>>) -> Connector {
    Arc::new(move || {
        let (address, config) = (address.clone(), config.clone());
        async move {
            let stream: Box<dyn Stream> = match config {
                Some(config) => Box::new(tls::dial(&address, config).await?),
                None => Box::new(tcp::connect(&address).await?),
            };
            Ok(stream)
        }
        .boxed()
    })
}

const FIRST_PAUSE: Duration = Duration::from_millis(250);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Mutex;
    use std::time::Instant;

    use bytes::Bytes;
    use http_body_util::{BodyExt as _, Full};
    use hyper::body::Incoming;
    use hyper::server::conn::{http1, http2};
    use hyper::service::service_fn;
    use hyper::{Request, Response};
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tokio::net::TcpListener;

    use super::*;

    type Answer = Response<Full<Bytes>>;

    /// The client of a collector on loopback that gives these answers, one for each request.
    async fn client_of(protocol: Protocol, answers: Vec<Answer>) -> Client {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let answers = Arc::new(Mutex::new(answers.into_iter()));
        let service = service_fn(move |request: Request<Incoming>| {
            let answer = answers.lock().unwrap().next().unwrap();
            async move { request.into_body().collect().await.map(|_| answer) }
        });
        tokio::spawn(async move {
            loop {
                let (io, service) = (TokioIo::new(listener.accept().await.unwrap().0), service.clone());
                match protocol {
                    Protocol::Http => tokio::spawn(http1::Builder::new().serve_connection(io, service)),
                    Protocol::Grpc => {
                        tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(io, service))
                    }
                };
            }
        });
        let (url, timeout) = (format!("http://{address}/export").parse().unwrap(), Duration::from_secs(20));
        let collector = Collector { address, url, protocol, tls: None, headers: HeaderMap::new(), timeout };
        Client::new(collector, &Resource::builder_empty().build()).unwrap()
    }

    fn answer(status: u16, headers: &[(&str, &str)], body: &'static [u8]) -> Answer {
        let head = headers.iter().fold(Response::builder(), |head, (name, value)| head.header(*name, *value));
        head.status(status).body(Full::new(Bytes::from_static(body))).unwrap()
    }

    async fn failure(client: &Client) -> String {
        client.export(Vec::new()).await.unwrap_err().to_string()
    }

    #[tokio::test]
    async fn an_export_is_repeated_after_503_and_not_after_400() {
        let client = client_of(Protocol::Http, [503, 200, 400, 200].map(|it| answer(it, &[], b"")).into()).await;
        client.export(Vec::new()).await.unwrap();
        assert_eq!(failure(&client).await, "the answer is HTTP 400 Bad Request");
    }

    #[tokio::test]
    async fn a_retry_after_is_honoured_within_the_timeout_and_a_longer_one_drops_the_batch() {
        let after = |status, seconds| answer(status, &[("retry-after", seconds)], b"");
        let answers = vec![after(502, "1"), answer(200, &[], b""), after(429, "25"), answer(200, &[], b"")];
        let (client, began) = (client_of(Protocol::Http, answers).await, Instant::now());
        client.export(Vec::new()).await.unwrap();
        assert!(began.elapsed() >= Duration::from_secs(1));
        assert_eq!(failure(&client).await, "the answer is HTTP 429 Too Many Requests");
        client.export(Vec::new()).await.unwrap();
    }

    #[tokio::test]
    async fn a_refusal_with_unreadable_details_is_a_failure_like_any_other() {
        let refusal = |code| answer(200, &[("grpc-status", code), ("grpc-status-details-bin", "?")], b"");
        let client = client_of(Protocol::Grpc, vec![refusal("14"), refusal("3"), refusal("0")]).await;
        // The first refusal, Unavailable, is repeated.
        assert_eq!(failure(&client).await, "the answer is gRPC status InvalidArgument");
    }

    #[tokio::test]
    async fn the_spans_that_a_successful_answer_rejects_are_counted() {
        // The prefix of gRPC, and then `partial_success { rejected_spans: 3 }`.
        const FRAMED: &[u8] = &[0, 0, 0, 0, 4, 0x0a, 2, 0x08, 3];
        for (protocol, body) in [(Protocol::Http, &FRAMED[5..]), (Protocol::Grpc, FRAMED)] {
            let client = client_of(protocol, vec![answer(200, &[("grpc-status", "0")], body)]).await;
            assert_eq!(client.export(Vec::new()).await.unwrap(), 3, "{protocol:?}");
        }
    }
}
