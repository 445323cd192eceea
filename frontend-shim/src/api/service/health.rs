//! `grpc.health.v1.Health/Check`: every service of ours is serving as long as the process answers.

use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt};
use prost::Message;
use tonic::Status;

use crate::api::grpc_frame::frame;
use crate::api::received::Received;

/// Answers the first message of a call. Items are whole gRPC messages.
pub(super) fn answer<R>(requests: R) -> impl Stream<Item = Result<Bytes, Status>> + Send
where
    R: Stream<Item = Result<Received, Status>> + Send + Unpin + 'static,
{
    stream::once(async move {
        let mut requests = requests;
        let request = requests.next().await.ok_or_else(|| Status::internal("no request message"))??;
        let Received::Whole(request, _) = request else { return Err(Status::not_found("unknown service")) };
        let request = CheckRequest::decode(request).map_err(|error| Status::internal(error.to_string()))?;
        if !KNOWN.contains(&request.service.as_str()) {
            return Err(Status::not_found("unknown service"));
        }
        Ok(frame(SERVING))
    })
}

/// `HealthCheckRequest`.
#[derive(Clone, PartialEq, prost::Message)]
struct CheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

/// The known service names; the empty one means the whole server.
const KNOWN: [&str; 3] = ["", "orderer.AtomicBroadcast", "grpc.health.v1.Health"];
/// `HealthCheckResponse{status: SERVING}`.
const SERVING: &[u8] = &[0x08, 0x01];
