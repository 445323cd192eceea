//! Serves Fabric's gRPC services over any byte stream.
//!
//! They are `orderer.AtomicBroadcast` and `grpc.health.v1.Health` (fabric-channel/CONTRACT.md#services,
//! fabric-channel/CONTRACT.md#transport).
//!
//! A request's body is split into messages, which are not decoded here, so an envelope keeps the bytes that its client
//! signed. The memory for all messages is bounded. Answers are framed here and not by a tonic codec: a codec copies
//! every message into a buffer of its stream, while a block must leave as the one buffer that all streams share.
//! Connections are served by hyper with limits of our own: very many streams, flow-control windows that fit large
//! envelopes, and no penalty for cancelled streams or frequent pings.

mod connection;
mod connections;
mod deadline;
mod health;
mod lenient;
mod message_quotas;
mod messages;
mod streams;
mod transport;

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use fabric_proto::common::Status;
use fabric_proto::orderer::BroadcastResponse;
use futures::stream::{Stream, StreamExt, TryStreamExt as _};
use http_body_util::StreamBody;
use hyper::StatusCode;
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use prost::Message as _;
use replica_host::stages::Stage;
use tokio::time::timeout;
use tonic::body::Body;

pub use self::connections::ServiceLimits;
use self::connections::{Connection, Connections, OpenStream};
use self::deadline::Deadline;
use self::message_quotas::MessageQuotas;
use self::messages::{AcceptedLength, Bounds, Messages};
pub use self::transport::TransportLimits;
use crate::admission::Signer;
use crate::admission::authentication::{Authentication, Clock};
use crate::admission::order::Submit;
use crate::api::broadcast::BroadcastHandler;
use crate::api::deliver::{BlockChunking, ClientConnection, DeliverHandler};
use crate::api::grpc_frame::put_frame;
use crate::api::stream_limits::Pools;
pub use crate::api::stream_limits::StreamLimits;
use crate::api::throttle::Throttle;
pub use crate::api::throttle::{ThrottledAs, Throttling};
use crate::audit::Caller;
use crate::channels::Channels;
use crate::channels::traffic::{CountedCall, Counters, Method, Pool};
use crate::limits::{DELIVER_REQUEST_BYTES_MAX, HEALTH_REQUEST_BYTES_MAX, MESSAGE_BYTES_MAX};
use crate::recorders::Recorders;

/// The Broadcast, Deliver and health services of a process. Clones share all state and limits.
#[derive(Clone)]
pub struct Service {
    channels: Channels,
    recorders: Recorders,
    broadcast: Arc<BroadcastHandler>,
    deliver: DeliverHandler,
    counters: Arc<Counters>,
    connections: Arc<Connections>,
    /// The memory quotas for client messages that are still arriving or wait for validation.
    messages: Arc<MessageQuotas>,
    transport: TransportLimits,
    pools: Pools,
    throttle: Option<Arc<Throttle>>,
    /// The client of the connection that this clone serves, as the audit log names it. `None` without an audit log.
    caller: Option<Arc<Caller>>,
}

impl Service {
    /// Creates the services for these channels. Admitted envelopes are passed to `submit`. Configuration updates are
    /// refused unless [`Service::signing_with`] is called.
    #[must_use]
    pub fn new(channels: Channels, submit: Arc<dyn Submit>, counters: Arc<Counters>) -> Self {
        Self::with_limits(channels, submit, counters, ServiceLimits::default())
    }

    /// Creates the services for these channels, with these limits on connections and streams.
    #[must_use]
    pub fn with_limits(
        channels: Channels,
        submit: Arc<dyn Submit>,
        counters: Arc<Counters>,
        limits: ServiceLimits,
    ) -> Self {
        let broadcast = BroadcastHandler::new(channels.clone(), submit, Arc::clone(&counters));
        Self {
            deliver: DeliverHandler::new(channels.clone(), Arc::clone(&counters), broadcast.pool().clone()),
            recorders: channels.recorders().clone(),
            channels,
            broadcast: Arc::new(broadcast),
            pools: Pools::new(Arc::clone(&counters)),
            counters,
            connections: Connections::new(limits),
            messages: Arc::default(),
            transport: TransportLimits::default(),
            throttle: None,
            caller: None,
        }
    }

    /// Accepts configuration updates too, and signs their results with this MSP identity. The identity must be allowed
    /// to write to the channels.
    #[must_use]
    pub fn signing_with(mut self, signer: Signer) -> Self {
        self.broadcast = Arc::new(Arc::unwrap_or_clone(self.broadcast).signing_with(signer));
        self
    }

    /// Sets how clients' timestamps and certificates are checked (Fabric's `General.Authentication`).
    #[must_use]
    pub fn authenticating(mut self, authentication: Authentication) -> Self {
        self.broadcast = Arc::new(Arc::unwrap_or_clone(self.broadcast).authenticating(authentication));
        self.deliver = self.deliver.authenticating(authentication);
        self
    }

    /// Applies these limits to messages and connections.
    #[must_use]
    pub const fn with_transport(mut self, transport: TransportLimits) -> Self {
        self.transport = transport;
        self.deliver.send_bytes_max = transport.send_bytes_max;
        self
    }

    /// Applies these limits to the number of streams.
    #[must_use]
    pub const fn with_stream_limits(mut self, limits: StreamLimits) -> Self {
        self.pools.limits = limits;
        self.deliver.pools.limits = limits;
        self
    }

    /// Limits the rate of clients that show a certificate. A client is identified by its connection's
    /// [`ClientConnection::throttled_as`].
    #[must_use]
    pub fn throttling(mut self, throttling: Throttling) -> Self {
        self.throttle = Some(Arc::new(Throttle::new(throttling)));
        self
    }

    /// Reads the time from this clock instead of the system's.
    #[must_use]
    pub fn with_clock(mut self, clock: Clock) -> Self {
        self.broadcast = Arc::new(Arc::unwrap_or_clone(self.broadcast).with_clock(clock.clone()));
        self.deliver = self.deliver.with_clock(clock);
        self
    }

    /// Sets the client of the connection that this clone of the service serves. The audit log describes the sender of a
    /// config update by this [`Caller`], instead of only by its address.
    #[must_use]
    pub fn called_by(mut self, caller: impl FnOnce() -> Caller) -> Self {
        self.caller = self.recorders.audit.as_ref().map(|_| Arc::new(caller()));
        self
    }

    /// Answers one envelope as if it had come on a Broadcast stream of its own. It gets no entry in the audit log.
    pub async fn broadcast(&self, envelope: Bytes) -> BroadcastResponse {
        let envelopes = futures::stream::iter([Ok::<_, Infallible>(envelope)]);
        let answer = self.broadcast.answer(envelopes).next().await;
        let response = answer.and_then(Result::ok).and_then(|encoded| BroadcastResponse::decode(encoded).ok());
        // The Broadcast handler answers every envelope, so an answer is missing only if the tokio runtime has stopped.
        response.unwrap_or_else(|| BroadcastResponse {
            status: Status::ServiceUnavailable.into(),
            info: "this node is stopping".to_owned(),
        })
    }

    async fn answer(
        self: Arc<Self>,
        request: hyper::Request<Incoming>,
        client: Arc<ClientConnection>,
        connection: Arc<Connection>,
    ) -> Result<Response, Infallible> {
        if !is_grpc(&request) {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
            return Ok(response);
        }
        let Some(method) = Method::ALL.into_iter().find(|method| method.path() == request.uri().path()) else {
            return Ok(tonic::Status::unimplemented("unknown service or method").into_http());
        };
        let counts = self.counters.calls_of(method);
        let mut call = CountedCall::begin(Arc::clone(&counts));
        let deadline = Deadline::of(request.headers());
        if deadline.has_passed() {
            call.end(tonic::Code::DeadlineExceeded);
            return Ok(deadline::exceeded().into_http());
        }
        let Some(stream) = self.connections.open_stream(Arc::clone(&connection)).await else {
            call.end(tonic::Code::Unavailable);
            // The process has reached its limit on all streams. Count the refusal in the metric for Fabric's limits on
            // concurrency too, so that the alerts that Fabric recommends fire.
            if let Some(pool) = Pool::first_of(method) {
                self.counters.pool(pool).on_rejected();
            }
            return Ok(tonic::Status::unavailable("too many streams are open").into_http());
        };
        let accepted = match method {
            Method::Broadcast => AcceptedLength::Envelope(self.channels.clone()),
            Method::Deliver => AcceptedLength::UpTo(DELIVER_REQUEST_BYTES_MAX),
            Method::HealthCheck | Method::HealthList | Method::HealthWatch => {
                AcceptedLength::UpTo(HEALTH_REQUEST_BYTES_MAX)
            }
        };
        let bounds = Bounds { bytes_max: self.transport.receive_bytes_max.min(MESSAGE_BYTES_MAX), accepted };
        let (received, sent) = (Arc::clone(&counts), Arc::clone(&counts));
        let tracer = self.recorders.tracer.as_ref().map(|tracer| tracer.of_call(request.headers()));
        let messages =
            Messages::new(request.into_body(), bounds, connection.sender.clone(), Arc::clone(&self.messages));
        let messages = messages.inspect_ok(move |_| received.on_received());
        let count_sent = move |_: &Bytes| sent.on_sent();
        let authorisation = connection.sender.authorisation.clone();
        Ok(match method {
            Method::Broadcast => {
                let (messages, slot) = match self.pools.enter_broadcast(messages) {
                    Ok(entered) => entered,
                    Err(full) => {
                        let status = tonic::Status::from(full);
                        call.end(status.code());
                        return Ok(status.into_http());
                    }
                };
                let messages = match self.throttle.clone().zip(client.throttled_as) {
                    Some((throttle, sender)) => Box::pin(throttle.delay(messages, sender)).left_stream(),
                    None => messages.right_stream(),
                };
                let answers = Arc::clone(&self.broadcast).answer_received(messages, authorisation);
                let mut answers = Box::new(answers.called_by(self.caller.clone()).traced_by(tracer));
                // Send the response headers together with the first answer, as Fabric does, if an envelope has come and
                // is answered soon.
                let first = poll_fn(|cx| match answers.poll_next_unpin(cx) {
                    Poll::Pending if !answers.owes_answer() => Poll::Ready(None),
                    first => first,
                });
                let first = timeout(HEADERS_WAIT_MAX, Stage::Admission.follow(first)).await.unwrap_or_default();
                let answers = futures::stream::iter(first).chain(answers).inspect_ok(move |answer| {
                    let _held = &slot;
                    count_sent(answer);
                });
                stream_response(Stage::Admission.follow_stream(coalesce(answers)), stream, call, deadline)
            }
            Method::Deliver => {
                let (client, messages) = (ClientConnection::clone(&client), self.pools.with_seek_timeout(messages));
                let blocks =
                    self.deliver.answer_received(messages, client, authorisation, BlockChunking::PiecesUnderPressure);
                stream_response(
                    Stage::Deliver.follow_stream(self.transport.limit_sent_size(blocks, counts)),
                    stream,
                    call,
                    deadline,
                )
            }
            Method::HealthCheck => {
                stream_response(health::check(messages).inspect_ok(count_sent), stream, call, deadline)
            }
            Method::HealthList => {
                stream_response(health::list(messages).inspect_ok(count_sent), stream, call, deadline)
            }
            Method::HealthWatch => {
                let statuses = health::watch(messages, Arc::clone(&connection.watchers));
                stream_response(statuses.inspect_ok(count_sent), stream, call, deadline)
            }
        })
    }
}

/// Adds the gRPC prefix to small messages, and joins those that are ready at the same time into one buffer for the
/// connection.
fn coalesce<E>(messages: impl Stream<Item = Result<Bytes, E>> + Unpin) -> impl Stream<Item = Result<Bytes, E>> {
    let (mut messages, mut error) = (messages.fuse(), None);
    futures::stream::poll_fn(move |cx| {
        let mut joined = BytesMut::new();
        while error.is_none() && joined.len() < COALESCED_BYTES_MAX {
            match messages.poll_next_unpin(cx) {
                Poll::Ready(Some(Ok(message))) => put_frame(&mut joined, &message),
                Poll::Ready(Some(Err(last))) => error = Some(last),
                Poll::Pending if joined.is_empty() => return Poll::Pending,
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        Poll::Ready(if joined.is_empty() { error.take().map(Err) } else { Some(Ok(joined.freeze())) })
    })
}

/// A response whose body is framed messages, and whose trailers say how the stream ended. The stream counts as open
/// until the body is dropped.
fn stream_response(
    messages: impl Stream<Item = Result<Bytes, tonic::Status>> + Send + 'static,
    stream: OpenStream,
    mut call: CountedCall,
    deadline: Deadline,
) -> Response {
    // End the response at the first gRPC status, whether that is an error of the handler or the call's final status.
    let frames = deadline.end(messages).scan(false, move |is_over, item| {
        let _open = &stream;
        if *is_over {
            return std::future::ready(None);
        }
        let frame = item.map(Frame::data).or_else(|status| {
            *is_over = true;
            call.end(status.code());
            let mut trailers = hyper::HeaderMap::new();
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        });
        std::future::ready(Some(frame))
    });
    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
    response
}

fn is_grpc(request: &hyper::Request<Incoming>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE);
    let subtype = content_type.and_then(|value| value.as_bytes().strip_prefix(GRPC.as_bytes()));
    request.method() == hyper::Method::POST && matches!(subtype, Some([] | [b'+' | b';', ..]))
}

type Response = hyper::Response<Body>;

pub const BROADCAST_PATH: &str = Method::Broadcast.path();
pub const DELIVER_PATH: &str = Method::Deliver.path();
pub const HEALTH_CHECK_PATH: &str = Method::HealthCheck.path();
/// How long Broadcast holds back its response headers for the first answer. Some clients read nothing before they have
/// the headers.
const HEADERS_WAIT_MAX: Duration = Duration::from_millis(250);
const GRPC: &str = "application/grpc";
/// Broadcast answers that are ready together are joined into one buffer until it has this size.
const COALESCED_BYTES_MAX: usize = 2048;
