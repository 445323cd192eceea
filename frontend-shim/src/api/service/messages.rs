//! Takes the messages out of the body of a gRPC request.
//!
//! Each message announces its length. It is kept only if its service could accept that length and there is
//! [quota](MessageQuotas) for it. It is then copied once into its own buffer, because the connection yields slices of
//! larger buffers. A message that is too long is discarded, and its sender still gets the answer of its service.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::stream::Stream;
use hyper::body::{Body, Incoming};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;

use super::message_quotas::{MessageQuotas, Sender, Stalled, Unfinished};
use crate::api::received::Received;
use crate::api::shared_quota::Share;
use crate::channels::Channels;
use crate::limits::{ENVELOPE_BYTES_MIN, ENVELOPE_OVERHEAD_BYTES};

/// The stream of gRPC messages in the body of one request.
pub(super) struct Messages<B = Incoming> {
    /// The request's body. `None` once nothing more is read.
    body: Option<B>,
    /// The bytes that were read from the body but not yet assigned to a message.
    arrived: Bytes,
    next: Next,
    bounds: Bounds,
    sender: Sender,
    quotas: Arc<MessageQuotas>,
    timer: Option<Pin<Box<Sleep>>>,
}

/// The two limits on the length of a request's messages.
pub(super) struct Bounds {
    /// The transport's limit. A longer message ends the stream, as at Fabric's server.
    pub bytes_max: usize,
    /// The service's limit. A longer message is discarded, and the stream goes on.
    pub accepted: AcceptedLength,
}

/// The longest message that a service could accept.
pub(super) enum AcceptedLength {
    UpTo(usize),
    /// The length of the largest envelope that one of these channels allows.
    Envelope(Channels),
}

impl AcceptedLength {
    /// If a message of `bytes` is longer than its service could accept, returns the limit to name in the refusal.
    fn exceeded_by(&self, bytes: usize) -> Option<usize> {
        let (counted, beside) = match self {
            Self::UpTo(bytes_max) => (*bytes_max, 0),
            Self::Envelope(_) if bytes <= ENVELOPE_BYTES_MIN => return None,
            Self::Envelope(channels) => {
                let of_channels = channels.list().into_iter().map(|it| it.config().batch_size().absolute_max_bytes);
                let greatest = of_channels.max().map_or(0, |greatest| greatest as usize);
                (greatest.max(ENVELOPE_BYTES_MIN), ENVELOPE_OVERHEAD_BYTES)
            }
        };
        (bytes > counted.saturating_add(beside)).then_some(counted)
    }
}

/// How far the next message has been read.
enum Next {
    /// The message's flag and length are being read: the buffer, and how many of its bytes have arrived.
    Head([u8; HEAD_BYTES], usize),
    /// The message's length is known, but there is no memory for it yet. Meanwhile its unread bytes count against the
    /// quotas for waiting messages.
    Waiting {
        length: usize,
        _slot: Option<[Share; 2]>,
    },
    Unfinished(Arc<Unfinished>),
    Discarding {
        left: usize,
        bytes: usize,
        bytes_max: usize,
    },
}

/// What is missing before the next message can be returned.
enum Lacking {
    Bytes,
    Quota,
}

impl<B: Body<Data = Bytes> + Unpin> Messages<B>
where
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    pub fn new(body: B, bounds: Bounds, sender: Sender, quotas: Arc<MessageQuotas>) -> Self {
        Self { body: Some(body), arrived: Bytes::new(), next: Next::START, bounds, sender, quotas, timer: None }
    }

    fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Received>, Status>> {
        loop {
            match self.take_message()? {
                Ok(message) => return Poll::Ready(Ok(Some(message))),
                Err(Lacking::Quota) => ready!(self.poll_timer(cx, QUOTA_RETRY_INTERVAL)),
                Err(Lacking::Bytes) => {
                    self.release_read_buffer();
                    match ready!(self.poll_body(cx)?) {
                        Some(bytes) => self.arrived = bytes,
                        None if matches!(self.next, Next::Head(_, 0)) => return Poll::Ready(Ok(None)),
                        None => return Poll::Ready(Err(Status::internal("the stream ended inside a message"))),
                    }
                }
            }
        }
    }

    /// Takes the next message out of the bytes that have arrived, or says whether bytes or quota are missing.
    fn take_message(&mut self) -> Result<Result<Received, Lacking>, Status> {
        loop {
            match &mut self.next {
                Next::Head(head, len) => {
                    let count = self.arrived.len().min(HEAD_BYTES - *len);
                    self.arrived.copy_to_slice(&mut head[*len..*len + count]);
                    *len += count;
                    if *len < HEAD_BYTES {
                        return Ok(Err(Lacking::Bytes));
                    }
                    let length = self.bounds.announced(*head)?;
                    self.next = match self.bounds.accepted.exceeded_by(length) {
                        Some(bytes_max) => Next::Discarding { left: length, bytes: length, bytes_max },
                        None => Next::Waiting { length, _slot: None },
                    };
                }
                Next::Waiting { length, _slot: slot } => {
                    let length = *length;
                    let (host, is_whole) = (self.sender.host, self.arrived.len() >= length);
                    let share = if is_whole {
                        self.quotas.take_for_whole(host, length)
                    } else {
                        self.quotas.take(host, length)
                    };
                    let Some(share) = share else {
                        if slot.is_none() {
                            *slot = self.quotas.take_waiting_quota(&self.sender, length);
                            let full = || Status::unavailable("too many messages are in flight");
                            slot.as_ref().ok_or_else(full)?;
                        }
                        return Ok(Err(Lacking::Quota));
                    };
                    if is_whole {
                        let message = Bytes::copy_from_slice(&self.arrived[..length]);
                        self.arrived.advance(length);
                        return Ok(Ok(self.finish(Received::Whole(message, share.into()))));
                    }
                    self.next = Next::Unfinished(self.quotas.begin(length, share));
                }
                Next::Unfinished(message) => match message.push(&mut self.arrived) {
                    Ok(Some((message, share))) => {
                        return Ok(Ok(self.finish(Received::Whole(message, share.into()))));
                    }
                    Ok(None) => return Ok(Err(Lacking::Bytes)),
                    Err(Stalled) => return Err(stalled()),
                },
                Next::Discarding { left, bytes, bytes_max } => {
                    let count = self.arrived.len().min(*left);
                    self.arrived.advance(count);
                    *left -= count;
                    if *left > 0 {
                        return Ok(Err(Lacking::Bytes));
                    }
                    let message = Received::TooLong { bytes: *bytes, bytes_max: *bytes_max };
                    return Ok(Ok(self.finish(message)));
                }
            }
        }
    }

    fn finish(&mut self, message: Received) -> Received {
        self.next = Next::START;
        self.timer = None;
        self.release_read_buffer();
        message
    }

    /// Releases the connection's read buffer once all bytes that have arrived are consumed. Even an empty slice would
    /// keep that buffer alive.
    fn release_read_buffer(&mut self) {
        if self.arrived.is_empty() {
            self.arrived = Bytes::new();
        }
    }

    /// Polls the next bytes of the request's body; `None` at its end. Fails if an unfinished message has stalled for
    /// too long.
    fn poll_body(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            let Some(body) = &mut self.body else { return Poll::Ready(Ok(None)) };
            match Pin::new(body).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                    Ok(data) if !data.is_empty() => return Poll::Ready(Ok(Some(data))),
                    // Skip empty frames and trailers, which a gRPC server ignores.
                    _ => {}
                },
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Err(Status::from_error(error.into()))),
                Poll::Ready(None) => return Poll::Ready(Ok(None)),
                Poll::Pending => {
                    let Next::Unfinished(message) = &self.next else { return Poll::Pending };
                    let left = self.quotas.time_left(message).ok_or_else(stalled)?;
                    ready!(self.poll_timer(cx, left));
                }
            }
        }
    }

    /// Ready when `after` has passed since the call that started the timer. The next call then starts it anew.
    fn poll_timer(&mut self, cx: &mut Context<'_>, after: Duration) -> Poll<()> {
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(Instant::now() + after)));
        ready!(timer.as_mut().poll(cx));
        self.timer = None;
        Poll::Ready(())
    }
}

impl<B: Body<Data = Bytes> + Unpin> Stream for Messages<B>
where
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    type Item = Result<Received, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.body.is_none() {
            return Poll::Ready(None);
        }
        let message = ready!(self.poll_message(cx)).transpose();
        if !matches!(message, Some(Ok(_))) {
            (self.body, self.next, self.arrived) = (None, Next::START, Bytes::new());
        }
        Poll::Ready(message)
    }
}

impl Next {
    const START: Self = Self::Head([0; HEAD_BYTES], 0);
}

impl Bounds {
    /// Returns the length that a message's prefix announces. Fails if the message is too long or compressed.
    fn announced(&self, [flag, length @ ..]: [u8; HEAD_BYTES]) -> Result<usize, Status> {
        let length = u32::from_be_bytes(length) as usize;
        match flag {
            0 if length <= self.bytes_max => Ok(length),
            0 => {
                let text = format!("grpc: received message larger than max ({length} vs. {})", self.bytes_max);
                Err(Status::resource_exhausted(text))
            }
            1 => Err(Status::unimplemented("compressed messages are not supported")),
            _ => Err(Status::internal(format!("a message begins with {flag}, which is no flag of gRPC"))),
        }
    }
}

fn stalled() -> Status {
    Status::deadline_exceeded("the rest of the message did not come")
}

/// The prefix of a gRPC message: a flag for compression, and four bytes of length.
const HEAD_BYTES: usize = 5;
/// How often a message that waits for memory tries again to reserve its buffer.
const QUOTA_RETRY_INTERVAL: Duration = Duration::from_millis(50);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::convert::Infallible;

    use futures::stream::{self, StreamExt};
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use proptest::prelude::*;
    use tonic::Code;

    use super::*;
    use crate::api::grpc_frame::frame;
    use crate::api::shared_quota::Host;

    /// Reads a body that arrives in pieces of this length. Returns its messages, the lengths of discarded ones, and at
    /// most one error.
    async fn read(body: &[u8], piece: usize) -> Vec<Result<Result<Bytes, usize>, Code>> {
        let pieces: Vec<_> =
            body.chunks(piece).map(|piece| Ok::<_, Infallible>(Frame::data(Bytes::copy_from_slice(piece)))).collect();
        let bounds = Bounds { bytes_max: 150_000, accepted: AcceptedLength::UpTo(100_000) };
        let messages =
            Messages::new(StreamBody::new(stream::iter(pieces)), bounds, Sender::at(Host::Local), Arc::default());
        let read = messages.map(|message| match message {
            Ok(Received::Whole(bytes, _)) => {
                assert!(bytes.is_empty() || bytes.is_unique(), "it keeps nothing but itself");
                Ok(Ok(bytes))
            }
            Ok(Received::TooLong { bytes, bytes_max }) => {
                assert_eq!(bytes_max, 100_000);
                Ok(Err(bytes))
            }
            Err(status) => Err(status.code()),
        });
        read.collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn messages_come_out_as_they_went_in_however_the_body_is_cut() {
        let sizes = [0, 1, 90_000, 7, 100_000, 120_000, 30, 100_001, 0];
        let sent: Vec<Bytes> = (1..).zip(sizes).map(|(fill, size)| vec![fill; size].into()).collect();
        let body = sent.iter().map(|message| frame(message)).collect::<Vec<_>>().concat();
        let expected: Vec<_> =
            sent.iter().map(|it| Ok(if it.len() > 100_000 { Err(it.len()) } else { Ok(it.clone()) })).collect();
        for piece in [3, 5, 1000, 64 * 1024, body.len()] {
            assert!(read(&body, piece).await == expected, "{piece}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_no_message_ends_the_stream() {
        let good = frame(b"good");
        let too_long = [&[0][..], &150_001_u32.to_be_bytes()].concat();
        let cases = [
            (&too_long[..], Code::ResourceExhausted),
            (&[1, 0, 0, 0, 1, 7], Code::Unimplemented),
            (&[9, 0, 0, 0, 1, 7], Code::Internal),
            (&[0, 0, 0, 0, 2, 7], Code::Internal),
            (&[0, 0], Code::Internal),
        ];
        for (bad, code) in cases {
            let body = [&good[..], bad].concat();
            assert_eq!(read(&body, 4).await, [Ok(Ok(Bytes::from_static(b"good"))), Err(code)], "{bad:?}");
        }
    }

    proptest! {
        #[test]
        fn any_body_gives_messages_or_an_error(body in proptest::collection::vec(0..3_u8, 0..300), piece in 1..20_usize) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            let read = runtime.block_on(read(&body, piece));
            prop_assert!(read.iter().rev().skip(1).all(Result::is_ok), "an error is the last");
        }
    }
}
