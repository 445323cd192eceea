//! One type for connections of every kind.

use tokio::io::{AsyncRead, AsyncWrite};

/// TCP or a Unix socket, with or without TLS. HTTP/2 is compiled anew for each type of stream, so it gets them boxed.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<IO: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for IO {}
