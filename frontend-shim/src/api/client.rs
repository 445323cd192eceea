//! A gRPC client of Broadcast, Deliver and the health service that works on encoded messages. Our own tools and tests
//! use it.
//!
//! It is the counterpart of [`crate::api::service`], and neither signs nor verifies.

use bytes::{Buf, BufMut, Bytes};
use fabric_proto::orderer::{BroadcastResponse, DeliverResponse};
use futures::stream::Stream;
use hyper::http::uri::PathAndQuery;
use prost::Message;
use tonic::client::Grpc;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use crate::api::service::{BROADCAST_PATH, DELIVER_PATH, HEALTH_CHECK_PATH};
use crate::channels::traffic::Method;
use crate::limits::MESSAGE_BYTES_MAX;

/// A client of Broadcast, Deliver and the health service. Clones share its connection.
#[derive(Clone, Debug)]
pub struct AtomicBroadcastClient {
    grpc: Grpc<Channel>,
}

impl From<Channel> for AtomicBroadcastClient {
    fn from(channel: Channel) -> Self {
        Self::new(channel)
    }
}

impl AtomicBroadcastClient {
    #[must_use]
    pub fn new(channel: Channel) -> Self {
        let grpc = Grpc::new(channel);
        let grpc = grpc.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX);
        Self { grpc }
    }

    /// Opens a Broadcast stream: encoded envelopes out, encoded [`BroadcastResponse`]s in.
    pub async fn broadcast(
        &mut self,
        envelopes: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<Streaming<Bytes>, Status> {
        self.stream(BROADCAST_PATH, envelopes).await
    }

    /// Opens a Deliver stream: encoded request envelopes out, encoded [`DeliverResponse`]s in.
    pub async fn deliver(
        &mut self,
        requests: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<Streaming<Bytes>, Status> {
        self.stream(DELIVER_PATH, requests).await
    }

    /// Opens a Deliver stream at a peer. A peer's service has another name than an orderer's, but answers with the same
    /// messages.
    pub async fn deliver_at_peer(
        &mut self,
        requests: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<Streaming<Bytes>, Status> {
        self.stream("/protos.Deliver/Deliver", requests).await
    }

    /// Asks for the health of a service with an encoded `HealthCheckRequest`; the answer is encoded too.
    pub async fn check_health(&mut self, request: Bytes) -> Result<Bytes, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static(HEALTH_CHECK_PATH);
        Ok(self.grpc.unary(Request::new(request), path, RawCodec).await?.into_inner())
    }

    /// Asks for the health of all services; the answer is an encoded `HealthListResponse`.
    pub async fn list_health(&mut self) -> Result<Bytes, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static(Method::HealthList.path());
        Ok(self.grpc.unary(Request::new(Bytes::new()), path, RawCodec).await?.into_inner())
    }

    /// Watches the health of a service: an encoded `HealthCheckRequest` out, encoded `HealthCheckResponse`s in.
    pub async fn watch_health(&mut self, request: Bytes) -> Result<Streaming<Bytes>, Status> {
        self.stream(Method::HealthWatch.path(), futures::stream::iter([request])).await
    }

    async fn stream(
        &mut self,
        path: &'static str,
        messages: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<Streaming<Bytes>, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static(path);
        Ok(self.grpc.streaming(Request::new(messages), path, RawCodec).await?.into_inner())
    }

    async fn ready(&mut self) -> Result<(), Status> {
        self.grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))
    }
}

/// Decodes one answer of a Broadcast stream.
pub fn broadcast_response(message: Bytes) -> Result<BroadcastResponse, prost::DecodeError> {
    BroadcastResponse::decode(message)
}

/// Decodes one answer of a Deliver stream. A block in the answer shares the buffer of `message`.
pub fn deliver_response(message: Bytes) -> Result<DeliverResponse, prost::DecodeError> {
    DeliverResponse::decode(message)
}

/// A codec that passes encoded messages through unchanged.
#[derive(Clone, Copy, Debug, Default)]
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = RawEncoder;
    type Decoder = RawDecoder;

    fn encoder(&mut self) -> RawEncoder {
        RawEncoder
    }

    fn decoder(&mut self) -> RawDecoder {
        RawDecoder
    }
}

/// Writes a message that is encoded already.
#[derive(Clone, Copy, Debug, Default)]
struct RawEncoder;

impl Encoder for RawEncoder {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(message);
        Ok(())
    }
}

/// Reads a message without decoding it.
#[derive(Clone, Copy, Debug, Default)]
struct RawDecoder;

impl Decoder for RawDecoder {
    type Item = Bytes;
    type Error = Status;

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(FIRST_BUFFER_BYTES, YIELD_BYTES)
    }

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        let len = buffer.remaining();
        if len > COPIED_BYTES_MAX {
            return Ok(Some(buffer.copy_to_bytes(len)));
        }
        // Copy a small message out of the receive buffer, or the message would keep that whole buffer in memory.
        let mut copy = vec![0; len];
        buffer.copy_to_slice(&mut copy);
        Ok(Some(copy.into()))
    }
}

/// The size of a stream's receive buffer before anything arrives. It is small because there are many streams, and most
/// receive little.
const FIRST_BUFFER_BYTES: usize = 256;
/// The encoded bytes after which the codec yields to other tasks. This is tonic's default.
const YIELD_BYTES: usize = 32 * 1024;
/// Messages up to this size are copied out of the receive buffer.
const COPIED_BYTES_MAX: usize = 64 * 1024;
