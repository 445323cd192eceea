//! The byte stream of an accepted connection, whatever protects it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

use super::places::{Half, Place};
use crate::tls::ConnectionBinding;

/// An accepted connection. It counts towards its acceptor's limits until it is dropped or evicted. After an eviction it
/// fails like a connection that broke.
#[derive(Debug)]
pub struct Socket {
    stream: Stream,
    place: Place,
}

#[derive(Debug)]
enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Socket {
    pub(super) const fn plain(stream: TcpStream, place: Place) -> Self {
        Self { stream: Stream::Plain(stream), place }
    }

    pub(super) fn tls(stream: TlsStream<TcpStream>, place: Place) -> Self {
        Self { stream: Stream::Tls(Box::new(stream)), place }
    }

    /// Is the connection protected by TLS?
    #[must_use]
    pub const fn is_tls(&self) -> bool {
        matches!(self.stream, Stream::Tls(_))
    }

    /// The keying material that identifies this connection, if it has TLS.
    #[must_use]
    pub fn binding(&self) -> Option<ConnectionBinding> {
        match &self.stream {
            Stream::Plain(_) => None,
            Stream::Tls(stream) => ConnectionBinding::of(stream.get_ref().1),
        }
    }

    /// A token that is cancelled when this connection is evicted.
    ///
    /// Only a task that reads or writes sees the socket fail. A task that can wait long for anything else must run
    /// under this token, or each new connection of its peer leaves a task and a socket behind.
    #[must_use]
    pub fn eviction(&self) -> CancellationToken {
        self.place.activity.eviction.child_token()
    }

    /// Fails once the connection is evicted, and wakes a waiting task then.
    fn check(&self, half: Half, cx: &Context<'_>) -> io::Result<()> {
        if self.place.activity.is_evicted(half, cx.waker()) {
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "its place went to another connection"));
        }
        Ok(())
    }
}

macro_rules! forward {
    ($self:ident, $stream:ident => $call:expr) => {
        match &mut $self.stream {
            Stream::Plain($stream) => {
                let $stream = Pin::new($stream);
                $call
            }
            Stream::Tls($stream) => {
                let $stream = Pin::new($stream.as_mut());
                $call
            }
        }
    };
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check(Half::Reading, cx)?;
        let before = buffer.filled().len();
        let read = forward!(self, stream => stream.poll_read(cx, buffer));
        if buffer.filled().len() > before {
            self.place.activity.touch();
        }
        read
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check(Half::Writing, cx)?;
        forward!(self, stream => stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(Half::Writing, cx)?;
        forward!(self, stream => stream.poll_write_vectored(cx, parts))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.stream {
            Stream::Plain(stream) => stream.is_write_vectored(),
            Stream::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(Half::Writing, cx)?;
        forward!(self, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        forward!(self, stream => stream.poll_shutdown(cx))
    }
}
