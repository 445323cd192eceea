//! A connection to a member, as clients and other nodes make it: TLS with both long-term keys, and framed messages.

use std::time::Duration;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use replica_host::net::framing::{FrameReader, FrameWriter, encode_frame};
use replica_host::tls::ALPN_FRONTEND;
use service_protocol::identity::Caller;
use service_protocol::limits::MESSAGE_BYTES_MAX;
use service_protocol::membership::Member;
use service_protocol::message::{Status, ToClient, ToMember};
use tokio::io::{ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;

use crate::key::{SecretKey, contact, random};

/// Both halves of a connection to a member, after [`ToMember::Hello`] was sent.
pub(crate) struct Link {
    pub(crate) incoming: Incoming,
    pub(crate) writer: FrameWriter<WriteHalf<TlsStream<TcpStream>>>,
}

/// The receiving half of a connection to a member.
pub(crate) struct Incoming(FrameReader<ReadHalf<TlsStream<TcpStream>>>);

impl Link {
    pub(crate) async fn dial(member: &Member, key: &SecretKey, caller: Caller) -> anyhow::Result<Self> {
        let (reader, writer) = tokio::io::split(contact(member).dial(&key.0.identity, ALPN_FRONTEND).await?);
        let incoming = Incoming(FrameReader::new(reader, FRAME_BYTES_MAX));
        let mut link = Self { incoming, writer: FrameWriter::new(writer) };
        link.send(&ToMember::Hello { caller }).await?;
        Ok(link)
    }

    /// Connects to a member under a random per-connection id. Such a link can ask questions, but cannot submit requests
    /// for ordering.
    pub(crate) async fn visit(member: &Member, key: &SecretKey) -> anyhow::Result<Self> {
        Self::dial(member, key, Caller(random()?)).await
    }

    /// Sends a message, and returns the member's next one.
    pub(crate) async fn ask(&mut self, question: &ToMember) -> anyhow::Result<ToClient> {
        self.send(question).await?;
        self.incoming.next().await
    }

    async fn send(&mut self, message: &ToMember) -> anyhow::Result<()> {
        let sending = async {
            self.writer.write_frame(frame(&message.encode())).await?;
            self.writer.flush().await
        };
        Ok(timeout(SILENCE_MAX, sending).await.context("it does not read")??)
    }
}

impl Incoming {
    pub(crate) async fn next(&mut self) -> anyhow::Result<ToClient> {
        loop {
            let arrived = self.0.arrived_bytes();
            match timeout(SILENCE_MAX, self.0.read_frame()).await {
                Ok(frame) => return Ok(ToClient::decode(frame?.context("it has closed the connection")?.payload)?),
                // Keep waiting while enough bytes arrive. A large message may take long, but a member that sends only a
                // trickle must not hold the connection.
                Err(_) if self.0.arrived_bytes() >= arrived + PROGRESS_BYTES_MIN => {}
                Err(_) => bail!("it has been silent for {SILENCE_MAX:?}"),
            }
        }
    }
}

/// Asks a member once for its status under a membership.
pub(crate) async fn status_at(member: &Member, key: &SecretKey, membership: u64) -> anyhow::Result<Status> {
    let asking = async { Link::visit(member, key).await?.ask(&ToMember::Ping { membership, awaited: None }).await };
    match timeout(VISIT_TIMEOUT, asking).await.context("its answer takes too long")?? {
        ToClient::Status(status) => Ok(status),
        _ => bail!("it answers a ping with something else"),
    }
}

/// The frame of an encoded message.
pub(crate) fn frame(message: &[u8]) -> Bytes {
    encode_frame(1, &[message])
}

/// Most bytes of a frame: the largest message, plus room for the header and signature of a request in it.
const FRAME_BYTES_MAX: usize = MESSAGE_BYTES_MAX + 1024;

/// How long a connection may be silent before it is dropped. Clients ping at least every five seconds, and members
/// answer at once.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(20);

/// The time limit for a connection with one small question. Without the limit, a member could draw out a large answer
/// for many minutes.
pub(crate) const VISIT_TIMEOUT: Duration = Duration::from_secs(30);

const PROGRESS_BYTES_MIN: usize = 256 << 10;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(crate) mod tests;
