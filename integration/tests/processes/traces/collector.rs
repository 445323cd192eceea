//! A mock of an OpenTelemetry collector on loopback. It shares no code with the encoder.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use fabric_proto::wire::{self, Field};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use integration::material;
use integration::site::wait_until;
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{self, ClientAuth};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

#[derive(Clone, Debug)]
pub struct Span {
    pub trace: String,
    pub id: String,
    pub parent: String,
    pub state: String,
    pub name: String,
    pub times: (u64, u64),
    /// Its own and those of its resource.
    pub attributes: BTreeMap<String, String>,
    pub error: Option<String>,
}

/// It takes HTTP in the clear and gRPC over TLS, until it is dropped.
pub struct Collector {
    pub http: String,
    pub grpc: String,
    state: Arc<State>,
    _serving: AbortOnDropHandle<()>,
}

#[derive(Default)]
struct State {
    spans: Mutex<Vec<Span>>,
    hangs: AtomicBool,
}

impl Collector {
    pub async fn start() -> Self {
        let bind = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (plain, secure, state) = (bind().await, bind().await, Arc::<State>::default());
        let http = format!("http://{}", plain.local_addr().unwrap());
        let grpc = format!("https://{}", secure.local_addr().unwrap());
        let keys = material::orderer(1).join("tls");
        let identity = TlsIdentity::load(&keys.join("server.crt"), &keys.join("server.key")).unwrap();
        let config = tls::server_config(&identity, &[tls::ALPN_GRPC], ClientAuth::Requested).unwrap();
        let shared = Arc::clone(&state);
        let service = service_fn(move |request| answer(Arc::clone(&shared), request));
        let serving = tokio::spawn(async move {
            let mut connections = tokio::task::JoinSet::new();
            loop {
                let (service, config) = (service.clone(), Arc::clone(&config));
                tokio::select! {
                    Ok((stream, _)) = plain.accept() => {
                        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
                    }
                    Ok((stream, _)) = secure.accept() => {
                        connections.spawn(async move {
                            let Ok(stream) = tls::accept(stream, config).await else { return Ok(()) };
                            let server = http2::Builder::new(TokioExecutor::new());
                            server.serve_connection(TokioIo::new(stream), service).await
                        });
                    }
                }
            }
        });
        Self { http, grpc, state, _serving: AbortOnDropHandle::new(serving) }
    }

    pub fn spans(&self) -> Vec<Span> {
        self.state.spans.lock().unwrap().clone()
    }

    /// Waits for the spans of a trace with one envelope. They come in one request.
    pub async fn trace(&self, id: &str) -> Vec<Span> {
        let found = || self.spans().into_iter().filter(|span| span.trace == id).collect::<Vec<_>>();
        wait_until(&format!("trace {id}"), async || Ok(!found().is_empty())).await.unwrap();
        found()
    }

    /// Requests that come while it hangs are never answered.
    pub fn set_hanging(&self, hangs: bool) {
        self.state.hangs.store(hangs, Ordering::Relaxed);
    }
}

async fn answer(state: Arc<State>, request: Request<Incoming>) -> Result<Response<tonic::body::Body>, Infallible> {
    if state.hangs.load(Ordering::Relaxed) {
        return std::future::pending().await;
    }
    let (head, body) = request.into_parts();
    let Ok(body) = body.collect().await.map(|body| body.to_bytes()) else { return Ok(Response::default()) };
    assert_eq!(head.headers["authorization"], "Bearer token");
    if head.uri.path() == "/v1/traces" {
        assert_eq!(head.headers["content-type"], "application/x-protobuf");
        state.spans.lock().unwrap().extend(spans(&body));
        return Ok(Response::default());
    }
    assert_eq!(head.uri.path(), "/opentelemetry.proto.collector.trace.v1.TraceService/Export");
    assert_eq!(body[1..5], (body.len() as u32 - 5).to_be_bytes());
    state.spans.lock().unwrap().extend(spans(&body[5..]));
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
    let empty = Full::new(Bytes::from_static(&[0; 5])).with_trailers(std::future::ready(Some(Ok(trailers))));
    Ok(Response::new(tonic::body::Body::new(empty)))
}

fn spans(request: &[u8]) -> Vec<Span> {
    let of_resource = content(request, 1);
    let resource = attributes(content(of_resource, 1), 1);
    let span = |span: &[u8]| {
        let time = |number| u64::from_le_bytes(*fields(span, number).next().unwrap().raw().last_chunk().unwrap());
        let status = content(span, 15);
        Span {
            trace: hex::encode(content(span, 1)),
            id: hex::encode(content(span, 2)),
            state: text(span, 3),
            parent: hex::encode(content(span, 4)),
            name: text(span, 5),
            times: (time(7), time(8)),
            attributes: attributes(span, 9).into_iter().chain(resource.clone()).collect(),
            error: fields(status, 3).any(|code| code.varint() == Some(2)).then(|| text(status, 2)),
        }
    };
    fields(content(of_resource, 2), 2).map(|field| span(field.content().unwrap())).collect()
}

fn attributes(message: &[u8], number: u64) -> BTreeMap<String, String> {
    let attribute = |pair: &[u8]| {
        let value = content(pair, 2);
        let number = wire::fields(value).next().and_then(|field| field.unwrap().varint());
        (text(pair, 1), number.map_or_else(|| text(value, 1), |number| number.to_string()))
    };
    fields(message, number).map(|field| attribute(field.content().unwrap())).collect()
}

fn fields(message: &[u8], number: u64) -> impl Iterator<Item = Field<'_>> {
    wire::fields(message).map(Result::unwrap).filter(move |field| field.number == number)
}

fn content(message: &[u8], number: u64) -> &[u8] {
    fields(message, number).next().map_or(&[], |field| field.content().unwrap())
}

fn text(message: &[u8], number: u64) -> String {
    String::from_utf8(content(message, number).to_vec()).unwrap()
}
