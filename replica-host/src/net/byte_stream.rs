//! One type for connections of every kind.

use tokio::io::{AsyncRead, AsyncWrite};

/// A connection over TCP or a Unix socket, with or without TLS. The HTTP/2 code takes it as a boxed trait object,
/// because it would otherwise be compiled anew for each type of stream.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<IO: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for IO {}
