//! Serves the requests of one Deliver stream, one after the other (fabric-channel/CONTRACT.md#deliver).
//!
//! ```text
//! request    readable, timestamp, TLS binding 400 -> channel 404, 503 -> seek info 400
//!            -> channel in error or cut off 503 -> creator expired, Readers 403 -> too many readers 503
//!            -> positions 400, 404
//! each block there, and certified -> its configuration in force -> creator expired, Readers again if that changed 403
//! ```
//!
//! A process that knows that it lacks blocks answers 503 instead of 403 or 404, so that the client tries another
//! orderer.
//!
//! Only certified blocks are served. A stream takes the next block when the earlier ones are written to the connection,
//! so a client that does not read costs one block and delays no other. Later requests are not read while a range is
//! served, so a client may close its side at once and is still served to the stop block.

mod access;
mod in_flight;
mod in_force;
mod peer_heights;
mod range;
mod reject;
mod request;
mod tolerance;

use std::sync::Arc;

use block_store::ledger::{BlockPieces, LedgerError};
use bytes::Bytes;
use fabric_proto::common::Status;
use fabric_proto::orderer::seek_info::SeekContentType;
use fabric_proto::orderer::{DeliverResponse, deliver_response};
use futures::stream::{self, Stream, StreamExt};
use prost::Message;

use self::access::Access;
use self::in_flight::InFlight;
pub(crate) use self::range::BlockChunking;
use self::range::{Block, BlockRange};
use self::reject::RequestReject;
pub use self::request::{ClientConnection, TlsBinding};
use crate::admission::authentication::{Authentication, Clock, Timing};
use crate::admission::pool::ValidationPool;
use crate::api::counted_request::{CountedRequest, TrafficTarget};
use crate::api::grpc_frame::frame;
use crate::api::received::{Authorisation, Received};
use crate::api::refusals::{RefusalLog, Refused};
use crate::api::stream_limits::{PoolSlot, Pools};
use crate::channels::Channels;
use crate::channels::traffic::{Counters, Pool};

/// Serves Deliver streams: checks their requests and sends the blocks. Clones share the channels, counters and limits.
#[derive(Clone, Debug)]
pub struct DeliverHandler {
    channels: Channels,
    counters: Arc<Counters>,
    pool: ValidationPool,
    timing: Timing,
    refusals: Arc<RefusalLog>,
    /// The longest gRPC message that may be sent. The transport enforces this limit. The handler has a copy only to log
    /// which channel has a block that exceeds it.
    pub(super) send_bytes_max: usize,
    pub(super) pools: Pools,
}

impl DeliverHandler {
    /// A handler for these channels' blocks. `pool` evaluates the Readers policy.
    pub(crate) fn new(channels: Channels, counters: Arc<Counters>, pool: ValidationPool) -> Self {
        Self {
            channels,
            pools: Pools::new(Arc::clone(&counters)),
            counters,
            pool,
            timing: Timing::default(),
            refusals: Arc::default(),
            send_bytes_max: usize::MAX,
        }
    }

    /// Sets the timestamp window of requests, and whether expired creators are refused (Fabric's
    /// `General.Authentication`).
    #[must_use]
    pub fn authenticating(mut self, authentication: Authentication) -> Self {
        self.timing.authentication = authentication;
        self
    }

    /// Reads the time from this clock.
    #[must_use]
    pub fn with_clock(mut self, clock: Clock) -> Self {
        self.timing.clock = clock;
        self
    }

    /// Answers the requests of one stream that came over `client`. Items are whole gRPC messages, with their length
    /// prefix. An error in `requests` is passed on.
    pub fn answer<R, E>(
        &self,
        requests: R,
        client: ClientConnection,
    ) -> impl Stream<Item = Result<Bytes, E>> + Send + use<R, E>
    where
        R: Stream<Item = Result<Bytes, E>> + Send + Unpin,
        E: Send,
    {
        self.answer_received(requests, client, Authorisation::default(), BlockChunking::Whole)
    }

    /// Answers the requests of one stream of a client connection. `chunking` says whether a block's message may be
    /// yielded in pieces.
    pub(crate) fn answer_received<R, M, E>(
        &self,
        requests: R,
        client: ClientConnection,
        authorisation: Authorisation,
        chunking: BlockChunking,
    ) -> impl Stream<Item = Result<Bytes, E>> + Send + use<R, M, E>
    where
        R: Stream<Item = Result<M, E>> + Send + Unpin,
        M: Into<Received> + Send,
        E: Send,
    {
        self.counters.on_deliver_opened();
        let state = DeliverStream {
            handler: self.clone(),
            client,
            authorisation,
            chunking,
            requests: Some(requests),
            slot: None,
            range: None,
            block: None,
            in_flight: Arc::new(InFlight::new(Arc::clone(&self.counters))),
        };
        stream::unfold(state, async |mut state| state.next().await.map(|item| (item, state)))
    }

    async fn begin(&self, request: Received, client: &ClientConnection) -> Result<(BlockRange, PoolSlot), Status> {
        let bytes = if let Received::Whole(bytes, _) = &request { bytes.clone() } else { Bytes::new() };
        self.check(request, client).await.map_err(|reject| {
            let (what, status) = ("a deliver request", reject.status());
            self.refusals
                .note(&self.channels, Refused { what, client: &client.address, status, why: &reject, request: bytes });
            status
        })
    }

    /// Runs all checks that precede a request's first block. Returns the range to serve, and the stream's slot under
    /// the limits in `General.Limits.Concurrency`.
    async fn check(
        &self,
        request: Received,
        client: &ClientConnection,
    ) -> Result<(BlockRange, PoolSlot), RequestReject> {
        let unknown = || CountedRequest::new(TrafficTarget::Unknown(Arc::clone(&self.counters)));
        let (request, _in_flight) = match request {
            Received::Whole(request, in_flight) => (request, in_flight),
            Received::TooLong { bytes, .. } => {
                drop(unknown());
                return Err(RequestReject::TooLarge(bytes));
            }
        };
        let opened = request::open(request, &self.channels, client, &self.timing);
        let (envelope, channel) = opened.inspect_err(|_| drop(unknown()))?;
        let counted = CountedRequest::new(TrafficTarget::Channel(Arc::clone(&channel)));
        let (seek, tolerance) = request::seek(&envelope, &channel)?;
        let mut access = Access::new(envelope, self.pool.clone(), self.timing.clone());
        let is_outdated = tolerance.is_strict_and_ledger_behind(&channel);
        let unless_outdated = |reject: RequestReject| match reject.status() {
            Status::Forbidden | Status::NotFound if is_outdated => RequestReject::Unavailable,
            _ => reject,
        };
        access.check(&channel).await.map_err(unless_outdated)?;
        self.counters.on_reader_admitted();
        let peer = peer_heights::note(&channel, &seek, access.request(), &client.address, &self.counters);
        let slot = self.pools.enter(match seek.content_type() {
            _ if client.is_consenter_of(&channel) => Pool::Replication,
            SeekContentType::HeaderWithSig => Pool::DeliverHeaders,
            SeekContentType::Block => Pool::DeliverBlocks,
        })?;
        let range = BlockRange::resolve(channel, &seek, tolerance, access, counted, peer);
        Ok((range.map_err(|status| unless_outdated(RequestReject::Position(status)))?, slot))
    }

    fn enter_waiting(&self, client: &ClientConnection) -> Option<PoolSlot> {
        let is_consenter = || client.key.is_some() && self.channels.list().iter().any(|it| client.is_consenter_of(it));
        self.pools.enter_waiting(is_consenter).ok()
    }
}

/// The state of one Deliver stream.
struct DeliverStream<R> {
    handler: DeliverHandler,
    client: ClientConnection,
    authorisation: Authorisation,
    chunking: BlockChunking,
    /// The client's requests. `None` once the stream is to end.
    requests: Option<R>,
    /// The stream's slot under the operator's limits on concurrent streams. Streams that wait for a request, that send
    /// blocks, that send headers and that serve consenters each have their own limit.
    slot: Option<PoolSlot>,
    range: Option<BlockRange>,
    /// The unsent part of a block that is being sent in pieces.
    block: Option<BlockPieces>,
    in_flight: Arc<InFlight>,
}

impl<R> DeliverStream<R> {
    async fn next<M, E>(&mut self) -> Option<Result<Bytes, E>>
    where
        R: Stream<Item = Result<M, E>> + Unpin,
        M: Into<Received>,
    {
        loop {
            if self.block.is_some() {
                self.in_flight.wait_for_capacity().await;
                match self.next_piece().await {
                    Ok(Some(piece)) => return Some(Ok(self.in_flight.track(piece, None))),
                    Ok(None) => {}
                    Err(error) => {
                        // End the stream in the middle of the block's message. The client notices that the message is
                        // incomplete.
                        replica_host::paced!(
                            error!(client = %self.client.address, %error, "the rest of a block cannot be read")
                        );
                        return None;
                    }
                }
            }
            if let Some(range) = &mut self.range {
                self.in_flight.wait_for_capacity().await;
                match range.next(self.chunking, self.handler.send_bytes_max).await {
                    Ok(block) => {
                        self.handler.counters.on_block_sent();
                        match block {
                            Block::Whole(message, stored) => return Some(Ok(self.in_flight.track(message, stored))),
                            Block::InPieces(pieces) => self.block = Some(pieces),
                        }
                    }
                    Err(status) => return Some(Ok(self.send_status(status))),
                }
                continue;
            }
            let requests = self.requests.as_mut()?;
            self.slot = self.slot.take().or_else(|| self.handler.enter_waiting(&self.client));
            if self.slot.is_none() {
                return Some(Ok(self.send_status(Status::ServiceUnavailable)));
            }
            match requests.next().await {
                Some(Ok(request)) => match self.handler.begin(request.into(), &self.client).await {
                    Ok((range, slot)) => {
                        self.authorisation.on_accepted();
                        (self.range, self.slot) = (Some(range), Some(slot));
                    }
                    Err(status) => return Some(Ok(self.send_status(status))),
                },
                Some(Err(error)) => {
                    self.requests = None;
                    return Some(Err(error));
                }
                None => return None,
            }
        }
    }

    /// Reads the next piece of the block that is being sent in pieces. `None` after the last piece.
    async fn next_piece(&mut self) -> Result<Option<Bytes>, LedgerError> {
        let Some(mut block) = self.block.take() else { return Ok(None) };
        let read = tokio::task::spawn_blocking(move || block.next_piece().map(|piece| (piece, block))).await;
        // The task that reads the block fails only by a panic, or when the tokio runtime is shutting down.
        let Ok(read) = read else { return Ok(None) };
        let (piece, block) = read?;
        self.block = piece.is_some().then_some(block);
        Ok(piece)
    }

    /// Ends the present range of blocks, and returns the gRPC message with this status. Any status but SUCCESS ends the
    /// stream too.
    fn send_status(&mut self, status: Status) -> Bytes {
        (self.range, self.slot) = (None, None);
        if status != Status::Success {
            self.requests = None;
        }
        status_message(status)
    }
}

impl<R> Drop for DeliverStream<R> {
    fn drop(&mut self) {
        self.handler.counters.on_deliver_closed();
    }
}

/// The gRPC message that carries a status.
fn status_message(status: Status) -> Bytes {
    let response = DeliverResponse { r#type: Some(deliver_response::Type::Status(status.into())) };
    frame(&response.encode_to_vec())
}
