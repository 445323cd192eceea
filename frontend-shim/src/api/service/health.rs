//! `grpc.health.v1.Health`: every service of ours is serving as long as the process answers.
//!
//! Items of all streams here are whole gRPC messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt};
use prost::Message;
use tokio::sync::Semaphore;
use tonic::Status;

use crate::api::grpc_frame::frame;
use crate::api::received::Received;
use crate::limits::HEALTH_WATCHERS_PER_CONNECTION_MAX;

/// Answers `Check`.
pub(super) fn check(requests: impl Requests) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    stream::once(async move {
        match names_known_service(requests).await? {
            true => Ok(answer(SERVING)),
            false => Err(Status::not_found("unknown service")),
        }
    })
}

/// Answers `List`.
pub(super) fn list(requests: impl Requests) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    stream::once(async move {
        first(requests).await?;
        let statuses = KNOWN.map(|service| (service.to_owned(), CheckResponse { status: SERVING })).into();
        Ok(frame(&ListResponse { statuses }.encode_to_vec()))
    })
}

/// Answers `Watch`. The status never changes, so after one message the stream stays silent until its client or its
/// connection leaves. Until then it holds a permit of `slots`, which bounds the watches of one connection.
pub(super) fn watch(
    requests: impl Requests,
    slots: Arc<Semaphore>,
) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    let slot = slots.try_acquire_owned();
    let has_slot = slot.is_ok();
    let status = stream::once(async move {
        if !has_slot {
            let text = format!("a connection may watch the health {HEALTH_WATCHERS_PER_CONNECTION_MAX} times at once");
            return Err(Status::resource_exhausted(text));
        }
        Ok(answer(if names_known_service(requests).await? { SERVING } else { SERVICE_UNKNOWN }))
    });
    status.chain(stream::once(async move {
        let _slot = slot;
        std::future::pending().await
    }))
}

/// The stream of request messages of a health call.
pub(super) trait Requests: Stream<Item = Result<Received, Status>> + Send + Unpin + 'static {}

impl<R: Stream<Item = Result<Received, Status>> + Send + Unpin + 'static> Requests for R {}

async fn names_known_service(requests: impl Requests) -> Result<bool, Status> {
    let Received::Whole(request, _) = first(requests).await? else { return Ok(false) };
    let request = CheckRequest::decode(request).map_err(|error| Status::internal(error.to_string()))?;
    Ok(KNOWN.contains(&request.service.as_str()))
}

async fn first(mut requests: impl Requests) -> Result<Received, Status> {
    requests.next().await.ok_or_else(|| Status::internal("no request message"))?
}

fn answer(status: i32) -> Bytes {
    frame(&CheckResponse { status }.encode_to_vec())
}

/// gRPC's `HealthCheckRequest`.
#[derive(Clone, PartialEq, prost::Message)]
struct CheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

/// gRPC's `HealthCheckResponse`.
#[derive(Clone, PartialEq, prost::Message)]
struct CheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

/// gRPC's `HealthListResponse`.
#[derive(Clone, PartialEq, prost::Message)]
struct ListResponse {
    #[prost(btree_map = "string, message", tag = "1")]
    statuses: BTreeMap<String, CheckResponse>,
}

/// The known service names; the empty one means the whole server.
const KNOWN: [&str; 3] = ["", "orderer.AtomicBroadcast", "grpc.health.v1.Health"];
// The values of `ServingStatus` in gRPC's health protocol.
const SERVING: i32 = 1;
const SERVICE_UNKNOWN: i32 = 3;
