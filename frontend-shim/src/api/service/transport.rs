//! The operator's limits for client connections.
//!
//! They are Fabric's `General.MaxRecvMsgSize`, `MaxSendMsgSize`, `ConnectionTimeout` and `Keepalive`
//! (fabric-channel/CONTRACT.md#transport).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{Stream, StreamExt};

use crate::channels::traffic::CallCounts;
use crate::limits::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, MESSAGE_BYTES_MAX, PREFACE_TIMEOUT};

/// The limits on message sizes and the timeouts of client connections. The defaults are Fabric's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransportLimits {
    /// The most bytes of one message from a client. A value above [`MESSAGE_BYTES_MAX`] has no effect.
    pub receive_bytes_max: usize,
    /// The most bytes of one message to a client; a longer message ends its stream. No message is much longer than
    /// [`MESSAGE_BYTES_MAX`].
    pub send_bytes_max: usize,
    /// How long a new connection may stay silent before it is closed.
    pub preface_timeout: Duration,
    /// How long a connection may be idle before the client is pinged.
    pub keepalive_interval: Duration,
    /// How long the client has to answer a ping.
    pub keepalive_timeout: Duration,
}

impl Default for TransportLimits {
    fn default() -> Self {
        Self {
            receive_bytes_max: MESSAGE_BYTES_MAX,
            send_bytes_max: MESSAGE_BYTES_MAX,
            preface_timeout: PREFACE_TIMEOUT,
            keepalive_interval: KEEPALIVE_INTERVAL,
            keepalive_timeout: KEEPALIVE_TIMEOUT,
        }
    }
}

impl TransportLimits {
    /// Ends a stream with the error of Fabric's server at the first message above `send_bytes_max`, and counts the
    /// other messages as sent. The items of `pieces` are framed messages, or parts of them.
    pub(super) fn limit_sent_size<S>(
        self,
        pieces: S,
        counts: Arc<CallCounts>,
    ) -> impl Stream<Item = Result<Bytes, tonic::Status>> + Send + use<S>
    where
        S: Stream<Item = Result<Bytes, tonic::Status>> + Send,
    {
        // How many bytes of the current gRPC message are still to come in later pieces.
        let mut left = 0;
        pieces.map(move |piece| {
            let piece = piece?;
            if left == 0 {
                left = frame_len(&piece);
                let bytes = left - FRAME_HEAD_BYTES;
                if bytes > self.send_bytes_max {
                    let text = format!("trying to send message larger than max ({bytes} vs. {})", self.send_bytes_max);
                    return Err(tonic::Status::resource_exhausted(text));
                }
                counts.on_sent();
            }
            left = left.saturating_sub(piece.len());
            Ok(piece)
        })
    }
}

/// The length of a framed message, prefix included, read from the message's first piece.
fn frame_len(first: &[u8]) -> usize {
    let length = first.get(1..).and_then(<[u8]>::first_chunk).map_or(0, |length| u32::from_be_bytes(*length));
    FRAME_HEAD_BYTES + length as usize
}

/// The prefix of a gRPC message: a flag for compression, and four bytes of length.
const FRAME_HEAD_BYTES: usize = 5;
