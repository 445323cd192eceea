//! Accepts clients from TCP and Unix listeners alike.

use std::io;

use replica_host::net::{descriptors, tcp};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

use crate::audit::Caller;

/// A TCP or Unix listener that gives each client's address along with its connection, for log lines.
pub(crate) trait Accept: Sync {
    type Io: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    fn accept_client(&self) -> impl Future<Output = io::Result<(Self::Io, String)>> + Send;

    fn caller(_io: &Self::Io, address: &str) -> Caller {
        Caller::at(address)
    }
}

impl Accept for TcpListener {
    type Io = TcpStream;

    async fn accept_client(&self) -> io::Result<(TcpStream, String)> {
        tcp::accept(self).await.map(|(stream, address)| (stream, address.to_string()))
    }
}

impl Accept for UnixListener {
    type Io = UnixStream;

    async fn accept_client(&self) -> io::Result<(UnixStream, String)> {
        Ok((descriptors::admit(self.accept().await)?.0, "unix socket".to_owned()))
    }

    fn caller(io: &UnixStream, _: &str) -> Caller {
        Caller::of_unix(io)
    }
}
