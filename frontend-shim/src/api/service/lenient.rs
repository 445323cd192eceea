//! Patches a client's bytes in two cases that Fabric's gRPC server accepts and our HTTP/2 library does not.
//!
//! - The library ends a connection at its 101st empty DATA frame. Such frames get an unknown frame type, so that the
//!   library skips them.
//! - The library refuses a percent sign in `:authority`, where gRPC's C core, and so Python, puts the encoded path of a
//!   Unix socket. Nothing here reads the authority, so the sign becomes an underscore.
//!
//! Bytes change in place, so nothing is buffered, and flow control and the HPACK tables stay in step.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A client's connection whose inbound bytes are patched, so that the HTTP/2 library accepts what Fabric's server
/// accepts.
pub(super) struct Lenient<IO> {
    io: IO,
    frames: Frames,
}

impl<IO> Lenient<IO> {
    pub(super) fn new(io: IO) -> Self {
        Self { io, frames: Frames::new() }
    }
}

/// The parser's position in the connection's HTTP/2 frames.
struct Frames {
    head: [u8; HEAD_BYTES],
    head_read: usize,
    payload_left: usize,
    /// The state of the search for `:authority`, while a HEADERS frame is read.
    authority: Option<Authority>,
}

/// The parser's position in a literal `:authority` field of a HEADERS frame. gRPC's C core sends its name and value
/// uncompressed.
#[derive(Clone, Copy)]
enum Authority {
    Name { matched: usize },
    Length,
    LongLength,
    Longer { left: usize },
    Value { left: usize },
}

impl Frames {
    const fn new() -> Self {
        Self { head: [0; HEAD_BYTES], head_read: 0, payload_left: PREFACE_BYTES, authority: None }
    }

    fn correct(&mut self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            let wanted = if self.payload_left > 0 { self.payload_left } else { HEAD_BYTES - self.head_read };
            let (part, rest) = bytes.split_at_mut(wanted.min(bytes.len()));
            if self.payload_left > 0 {
                self.on_payload(part);
            } else {
                self.on_head(part);
            }
            bytes = rest;
        }
    }

    fn on_payload(&mut self, part: &mut [u8]) {
        self.payload_left -= part.len();
        if let Some(authority) = &mut self.authority {
            part.iter_mut().for_each(|byte| *authority = authority.after(byte));
        }
    }

    fn on_head(&mut self, part: &mut [u8]) {
        let before = self.head_read;
        self.head_read += part.len();
        self.head[before..self.head_read].copy_from_slice(part);
        // Give an empty DATA frame a type that the HTTP/2 library skips. If a read ends between the frame's type and
        // its flags, the frame stays as it is, and counts towards the library's limit.
        if before <= TYPE_AT && self.head_read > FLAGS_AT && self.head.starts_with(&EMPTY_DATA) {
            part[TYPE_AT - before] = UNKNOWN_TYPE;
        }
        if self.head_read == HEAD_BYTES {
            let [high, middle, low, kind, ..] = self.head;
            (self.head_read, self.payload_left) = (0, u32::from_be_bytes([0, high, middle, low]) as usize);
            self.authority = (kind == HEADERS).then_some(Authority::Name { matched: 0 });
        }
    }
}

impl Authority {
    /// Advances the search for `:authority` by one byte, and replaces a percent sign in its value by an underscore.
    /// Lengths are encoded as in RFC 7541, section 5.1; the length of a socket's path needs three bytes at most.
    fn after(self, byte: &mut u8) -> Self {
        match (self, usize::from(*byte)) {
            (Self::Name { matched }, _) if *byte == NAME[matched] && matched + 1 == NAME.len() => Self::Length,
            (Self::Name { matched }, _) if *byte == NAME[matched] => Self::Name { matched: matched + 1 },
            (Self::Length, left @ 1..127) => Self::Value { left },
            (Self::Length, 127) => Self::LongLength,
            (Self::LongLength, more @ ..128) => Self::Value { left: 127 + more },
            (Self::LongLength, more @ 128..) => Self::Longer { left: 127 + more - 128 },
            (Self::Longer { left }, more @ ..128) => Self::Value { left: left + (more << 7) },
            (Self::Value { left: left @ 1.. }, _) => {
                if *byte == b'%' {
                    *byte = b'_';
                }
                Self::Value { left: left - 1 }
            }
            _ => Self::Name { matched: usize::from(*byte == NAME[0]) },
        }
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for Lenient<IO> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        self.frames.correct(&mut buffer.filled_mut()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for Lenient<IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
const TYPE_AT: usize = 3;
const FLAGS_AT: usize = 4;
/// The start of an empty DATA frame that does not end its stream: length 0, type DATA, no flags.
const EMPTY_DATA: [u8; 5] = [0; 5];
const HEADERS: u8 = 1;
/// A frame type that no extension of HTTP/2 uses.
const UNKNOWN_TYPE: u8 = 0xfb;
/// The field name `:authority` with its length prefix, as HPACK writes a literal.
const NAME: &[u8] = b"\x0a:authority";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::convert::Infallible;

    use http_body_util::{BodyExt as _, Empty};
    use hyper::body::Incoming;
    use hyper::server::conn::http2;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    }

    fn authority(value: &str) -> Vec<u8> {
        let length = match value.len().checked_sub(127) {
            None => vec![value.len() as u8],
            Some(more @ ..128) => vec![127, more as u8],
            Some(more) => vec![127, more as u8 | 128, (more >> 7) as u8],
        };
        [&[0x40], NAME, &length, value.as_bytes()].concat()
    }

    /// A POST to `/` with a header `a: 5%`, and its body. The body imitates the frames that `Lenient` patches, and must
    /// arrive unchanged.
    fn request(host: &str, empty_frames: usize) -> (Vec<u8>, Vec<u8>) {
        let headers = [&[0x83, 0x86, 0x84][..], &authority(host), b"\x00\x01a\x025%"].concat();
        let body = [frame(0, 0, 1, b""), frame(HEADERS, 4, 3, &authority("%"))].concat();
        let frames = [
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
            frame(4, 0, 0, b""),
            frame(HEADERS, 4, 1, &headers),
            frame(0, 0, 1, b"").repeat(empty_frames),
            frame(0, 0, 1, &body),
            frame(0, 1, 1, b""),
        ];
        (frames.concat(), body)
    }

    /// Sends these bytes to an HTTP/2 server, and returns the header `a` and the body that its service gets.
    async fn served<IO>(sent: &[u8], wrap: impl FnOnce(tokio::io::DuplexStream) -> IO) -> Option<Vec<u8>>
    where
        IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let ((mut client, server), (tell, mut told)) = (tokio::io::duplex(1 << 16), tokio::sync::mpsc::channel(1));
        let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
            let (tell, header) = (tell.clone(), request.headers()["a"].clone());
            async move {
                let body = request.into_body().collect().await.ok();
                tell.send(body.map(|body| [header.as_bytes(), &body.to_bytes()].concat())).await.unwrap();
                Ok::<_, Infallible>(hyper::Response::new(Empty::<bytes::Bytes>::new()))
            }
        });
        tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(wrap(server)), service));
        client.write_all(sent).await.unwrap();
        tokio::time::timeout(std::time::Duration::from_secs(5), told.recv()).await.ok()??
    }

    #[tokio::test(start_paused = true)]
    async fn empty_frames_and_the_path_of_a_socket_pass_which_the_library_alone_refuses() {
        let [long, longest] = [40, 107].map(|slashes| "%2F".repeat(slashes) + "clients");
        for (host, empty_frames) in [("run%2Fclients", 0), (&long, 0), (&longest, 0), ("localhost", 1000)] {
            let (sent, body) = request(host, empty_frames);
            assert_eq!(served(&sent, |io| io).await, None, "the library needs no help with {host}");
            assert_eq!(served(&sent, Lenient::new).await, Some([b"5%", &body[..]].concat()), "{host}");
        }
    }

    #[test]
    fn wherever_a_read_ends_only_the_authority_and_the_types_of_empty_frames_change() {
        let (sent, expected) = (request("a%2Fb", 1).0, request("a_2Fb", 1).0);
        let empty = expected.windows(HEAD_BYTES).position(|head| head == frame(0, 0, 1, b"")).unwrap();
        for end in 0..sent.len() {
            let (mut bytes, mut frames, mut expected) = (sent.clone(), Frames::new(), expected.clone());
            let (first, second) = bytes.split_at_mut(end);
            frames.correct(first);
            frames.correct(second);
            if end != empty + FLAGS_AT {
                expected[empty + TYPE_AT] = UNKNOWN_TYPE;
            }
            assert_eq!(bytes, expected, "{end}");
        }
    }
}
