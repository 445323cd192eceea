//! Broadcast calls of one envelope each, as the gateway of a Fabric peer makes them.
//!
//! A call opens a stream, sends the envelope, reads one answer and resets the stream with CANCEL. Like the gateway, it
//! never half-closes. It uses `h2` directly: tonic's channel adds a queue, tasks and buffers to every call, and a load
//! generator shares its processors with the nodes that it measures.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use frontend_shim::api::client::broadcast_response;
use frontend_shim::api::service::BROADCAST_PATH;
use h2::client::SendRequest;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue, TE, USER_AGENT};
use hyper::{HeaderMap, Method, Request, Uri};
use replica_host::net::byte_stream::ByteStream;

use super::broadcast::Answer;
use super::connection::{CONNECTION_WINDOW_BYTES, ClientError, Endpoint};
use super::limits::ANSWER_BYTES_MAX;

/// Makes calls over one HTTP/2 connection. Clones share it.
#[derive(Clone, Debug)]
pub struct Caller {
    name: Arc<str>,
    uri: Uri,
    requests: SendRequest<Bytes>,
}

/// Drives the I/O of a [`Caller`]'s connection. Calls make progress only while [`Self::run`] is polled.
pub struct CallerDriver {
    name: Arc<str>,
    connection: h2::client::Connection<Box<dyn ByteStream>>,
}

/// An envelope in gRPC's framing. It can be sent any number of times.
#[derive(Clone, Debug)]
pub struct Call {
    message: Bytes,
    timeout: Option<HeaderValue>,
}

impl Call {
    /// A call without a deadline.
    #[must_use]
    pub fn new(envelope: &[u8]) -> Self {
        let mut message = BytesMut::with_capacity(PREFIX_BYTES + envelope.len());
        message.put_u8(0);
        // Saturate: the server refuses a message whose length does not fit in 32 bits anyway.
        message.put_u32(u32::try_from(envelope.len()).unwrap_or(u32::MAX));
        message.put_slice(envelope);
        Self { message: message.freeze(), timeout: None }
    }

    /// Announces a deadline to the server. The client sets no timer for it.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: HeaderValue::try_from(format!("{}m", timeout.as_millis())).ok(), ..self }
    }
}

impl Caller {
    /// Connects to `endpoint`, or fails after five seconds. The caller must run the returned driver.
    pub async fn connect(endpoint: &Endpoint) -> Result<(Self, CallerDriver), ClientError> {
        let name: Arc<str> = endpoint.name().into();
        let failed = |why: String| ClientError::Connect { endpoint: name.to_string(), why };
        let uri = Uri::try_from(format!("{}{BROADCAST_PATH}", endpoint.origin()));
        let uri = uri.map_err(|error| failed(error.to_string()))?;
        // Every answer is a tiny frame and every call ends in a reset, which the default limits of `h2` treat as a
        // flood.
        let handshake = h2::client::Builder::new()
            .enable_push(false)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .data_frame_budget(CONNECTION_WINDOW_BYTES as usize)
            .max_local_error_reset_streams(None)
            .handshake(endpoint.dial().await?);
        let (requests, connection) = handshake.await.map_err(|error| failed(error.to_string()))?;
        Ok((Self { name: Arc::clone(&name), uri, requests }, CallerDriver { name, connection }))
    }

    /// Makes one call. Beyond the server's limit of concurrent streams it waits for a free one.
    ///
    /// # Errors
    /// The stream ended before the answer, or the answer does not parse.
    pub async fn broadcast(mut self, call: &Call) -> Result<Answer, ClientError> {
        let request = self.request(call);
        let name = &self.name;
        let broken = |error: h2::Error| closed(name, error.to_string());
        let malformed = || ClientError::Malformed { endpoint: name.to_string() };
        let (response, mut sending) = self.requests.send_request(request, false).map_err(broken)?;
        sending.send_data(call.message.clone(), false).map_err(broken)?;
        let (head, mut body) = response.await.map_err(broken)?.into_parts();
        let mut received = Bytes::new();
        while let Some(chunk) = body.data().await {
            let chunk = chunk.map_err(broken)?;
            body.flow_control().release_capacity(chunk.len()).map_err(broken)?;
            received = if received.is_empty() { chunk } else { [received, chunk].concat().into() };
            if let Some(message) = first_message(&received) {
                let response = broadcast_response(message).map_err(|_| malformed())?;
                return Ok(Answer { status: response.status(), info: response.info });
            }
            if received.len() > ANSWER_BYTES_MAX {
                return Err(malformed());
            }
        }
        let trailers = body.trailers().await.map_err(broken)?;
        Err(closed(name, reason(&trailers.unwrap_or(head.headers))))
    }

    fn request(&self, call: &Call) -> Request<()> {
        let mut request = Request::new(());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.uri.clone();
        let headers = request.headers_mut();
        headers.insert(CONTENT_TYPE, const { HeaderValue::from_static("application/grpc") });
        headers.insert(USER_AGENT, const { HeaderValue::from_static("grpc-loadgen") });
        headers.insert(TE, const { HeaderValue::from_static("trailers") });
        if let Some(timeout) = &call.timeout {
            headers.insert(const { HeaderName::from_static("grpc-timeout") }, timeout.clone());
        }
        request
    }
}

impl CallerDriver {
    /// Runs until the connection ends, and returns why it did.
    pub async fn run(self) -> ClientError {
        let why = self.connection.await.map_or_else(|error| error.to_string(), |()| "the connection ended".to_owned());
        closed(&self.name, why)
    }
}

impl std::fmt::Debug for CallerDriver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CallerDriver").field("name", &self.name).finish_non_exhaustive()
    }
}

fn closed(name: &str, why: String) -> ClientError {
    ClientError::Closed { endpoint: name.to_owned(), why }
}

/// The first message of a gRPC body, once it is complete.
fn first_message(body: &Bytes) -> Option<Bytes> {
    let ([_, length @ ..], rest) = body.split_first_chunk::<PREFIX_BYTES>()?;
    rest.get(..u32::from_be_bytes(*length) as usize).map(|message| body.slice_ref(message))
}

/// The gRPC status and message of a call that the server ended without an answer.
fn reason(trailers: &HeaderMap) -> String {
    let text = |name: &str| trailers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("none");
    format!("gRPC status {}, message {}", text("grpc-status"), text("grpc-message").replace("%20", " "))
}

/// The length of gRPC's message prefix: one byte for the compression flag and four for the length.
const PREFIX_BYTES: usize = 5;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_read_only_when_it_is_complete() {
        let framed = Call::new(b"abc").message;
        assert_eq!(framed[..], *b"\0\0\0\0\x03abc");
        assert!((0..framed.len()).all(|length| first_message(&framed.slice(..length)).is_none()));
        assert_eq!(first_message(&[&framed[..], b"more"].concat().into()), Some(Bytes::from_static(b"abc")));
    }
}
