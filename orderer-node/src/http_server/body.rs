//! Reads the body of an HTTP request, with limits on its size and on the time that it takes.

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use tokio::time::timeout;

use super::limits::READ_TIME_MAX;

/// Why a request's body could not be read. The texts follow Fabric's where its clients may match on them.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// The body is longer than allowed.
    #[error("http: request body too large")]
    TooLarge,
    /// The body took too long to arrive.
    #[error("the request body did not arrive within {} s", READ_TIME_MAX.as_secs())]
    TooSlow,
    /// The connection broke.
    #[error("{0}")]
    Broken(#[from] axum::Error),
}

/// Reads the whole body, if it has at most `bytes_max` bytes and arrives within ten seconds.
///
/// # Errors
/// The body is too long or too slow, or the connection breaks.
pub async fn read_body(body: Body, bytes_max: usize) -> Result<Bytes, BodyError> {
    timeout(READ_TIME_MAX, collect(body, bytes_max)).await.unwrap_or(Err(BodyError::TooSlow))
}

async fn collect(mut body: Body, bytes_max: usize) -> Result<Bytes, BodyError> {
    let mut collected = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame?.into_data() else { continue };
        if data.len() > bytes_max - collected.len() {
            discard(body, DISCARDED_BYTES_MAX).await;
            return Err(BodyError::TooLarge);
        }
        collected.extend_from_slice(&data);
    }
    Ok(collected.freeze())
}

/// Reads and discards the rest of a body. A client that cannot finish sending would never read the answer.
async fn discard(mut body: Body, mut bytes_max: usize) {
    while let Some(Ok(frame)) = body.frame().await {
        match bytes_max.checked_sub(frame.data_ref().map_or(0, Bytes::len)) {
            Some(left) => bytes_max = left,
            None => return,
        }
    }
}

/// The most bytes of an oversized body that are read and discarded. It equals the default limit on a gRPC message.
const DISCARDED_BYTES_MAX: usize = 100 << 20;
