//! The proxy: to an application it is a PostgreSQL server, and to the replicas a client. Only the application trusts it.

mod block;
mod checks;
mod claims;
mod local;
mod masters;
mod order;
mod session;
mod transaction;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
pub use masters::Masters;
use replicated_service::Client;
use session::{Session, put_failure};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use transaction::Group;

use crate::messages::Failure;
use crate::wire;

const STARTUP_BYTES_MAX: usize = 10_000;
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Messages that wait for a Sync are answered at this size, as if a Flush had come.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Serves any number of connections with one client, so that their BEGINs and COMMITs share requests.
#[derive(Clone)]
pub struct Proxy(Arc<Group>);

impl Proxy {
    /// A proxy for the group of this client, whose timeout must exceed the 60 seconds that a statement may take.
    ///
    /// It replaces a master that is silent for longer than the patience. It first waits as long for all members to serve,
    /// so that no master is replaced for starting last.
    pub async fn start(client: Client, patience: Duration, masters: Masters) -> Self {
        let all_serve = async {
            for member in client.membership().members() {
                while client.ask(member.id, Bytes::new()).await.is_err() {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        };
        let _ = tokio::time::timeout(patience, all_serve).await;
        Self(Arc::new(Group::new(client, patience, masters)))
    }

    /// Speaks PostgreSQL's protocol on the stream until the application leaves. It asks for no password.
    pub async fn serve(&self, mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
        let mut session = Session::new(self.0.clone());
        let result = Self::converse(&mut session, &mut stream).await;
        if let Err(error) = &result {
            let mut output = BytesMut::new();
            put_failure(&mut output, "FATAL", &Failure::new("08P01", error.to_string()));
            let _ = stream.write_all(&output).await;
        }
        drop(stream);
        session.close().await;
        result
    }

    async fn converse(session: &mut Session, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
        greet(stream).await?;
        let (mut input, mut frames, mut bytes) = (BytesMut::new(), Vec::new(), 0);
        loop {
            let Some(frame) = wire::take(&mut input, MESSAGE_BYTES_MAX)? else {
                wire::reserve(&mut input);
                if stream.read_buf(&mut input).await? == 0 {
                    return Ok(());
                }
                continue;
            };
            let kind = frame.kind;
            bytes += frame.body.len() + size_of_val(&frame);
            frames.push(frame);
            if kind == b'X' {
                return Ok(());
            }
            if matches!(kind, b'Q' | b'S' | b'H' | b'F')
                || (kind == b'E' && bytes > BATCH_BYTES_MAX)
                || bytes > 2 * MESSAGE_BYTES_MAX
            {
                session.answer(&frames).await;
                stream.write_all_buf(&mut session.output).await?;
                frames.clear();
                bytes = 0;
            }
        }
    }
}

/// Declines encryption, and accepts any user and database.
async fn greet(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
    let mut output = BytesMut::new();
    loop {
        let length = stream.read_u32().await? as usize;
        if !(8..=STARTUP_BYTES_MAX).contains(&length) {
            return Err(io::Error::other("this port speaks PostgreSQL's protocol, without TLS"));
        }
        let mut body = vec![0; length - 4];
        stream.read_exact(&mut body).await?;
        match body[..4] {
            [4, 210, 22, 47 | 48] => stream.write_all(b"N").await?,
            [0, 3, 0, 0] => break,
            [0, 3, ..] => break wire::put(&mut output, b'v', &[&[0, 3, 0, 0], &[0; 4]]),
            _ => return Err(io::Error::other("only version 3 of the protocol is supported, without cancellation")),
        }
    }
    wire::put(&mut output, b'R', &[&[0; 4]]);
    for (name, value) in local::SETTINGS {
        wire::put(&mut output, b'S', &[name.as_bytes(), b"\0", value.as_bytes(), b"\0"]);
    }
    wire::put(&mut output, b'K', &[&[0; 8]]);
    wire::put(&mut output, b'Z', &[b"I"]);
    stream.write_all(&output).await
}
