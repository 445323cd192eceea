//! This node's connection to another node, the *source*, from which it fetches missing blocks.

use std::time::Duration;

use block_store::fetch::{FetchRequest, FetchResponse};
use bytes::Bytes;
use frontend_shim::links::frame::{Read, ToNode, VERSION};
use mod_smart::GroupId;
use mod_smart::codec::CodecError;
use replica_host::net::framing::{FRAME_BYTES_MAX, FrameError, FrameReader, FrameWriter, HELLO_FRAME_BYTES_MAX};
use tokio::io::{ReadHalf, WriteHalf};
use tokio::time::{Instant, timeout};

use super::limits::CLOSING_MAX;
use super::source::Connection;

/// An open connection to a node that has agreed to serve blocks to this node.
pub(super) struct SourceConnection {
    reader: FrameReader<ReadHalf<Box<dyn Connection>>>,
    writer: FrameWriter<WriteHalf<Box<dyn Connection>>>,
}

/// Why reading from a source failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadingError {
    #[error("the connection failed: {0}")]
    Connection(#[from] std::io::Error),
    #[error("it closed the connection")]
    Closed,
    #[error("it refused: {0}")]
    Refused(String),
    #[error("{0}")]
    Garbage(String),
}

impl SourceConnection {
    /// Opens the protocol on `io`: asks to read the blocks of `group`, and waits until the other node accepts.
    pub(super) async fn begin(io: Box<dyn Connection>, group: GroupId) -> Result<Self, ReadingError> {
        let (reading, writing) = tokio::io::split(io);
        let mut reading =
            Self { reader: FrameReader::new(reading, HELLO_FRAME_BYTES_MAX), writer: FrameWriter::new(writing) };
        reading.send(ToNode::Read(Read { version: VERSION, group }).encode()).await?;
        let FetchResponse::Welcome = reading.next().await? else {
            return Err(ReadingError::Garbage("a message before the welcome".to_owned()));
        };
        reading.reader.allow(FRAME_BYTES_MAX);
        Ok(reading)
    }

    pub(super) async fn ask(&mut self, ask: &FetchRequest) -> Result<(), ReadingError> {
        self.send(ask.encode()).await
    }

    /// The source's next message. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<FetchResponse, ReadingError> {
        let frame = self.reader.read_frame().await?.ok_or(ReadingError::Closed)?;
        match FetchResponse::decode(frame)? {
            FetchResponse::Refused(reason) => Err(ReadingError::Refused(reason)),
            told => Ok(told),
        }
    }

    /// Reads the next message. `None` if no byte of it arrives for `silence_max`, or it takes longer than `time_max`.
    pub(super) async fn next_within(
        &mut self,
        silence_max: Duration,
        time_max: Duration,
    ) -> Option<Result<FetchResponse, ReadingError>> {
        let until = Instant::now() + time_max;
        loop {
            let arrived = self.reader.arrived_bytes();
            match timeout(silence_max, self.next()).await {
                Err(_) if self.reader.arrived_bytes() > arrived && Instant::now() < until => {}
                told => return told.ok(),
            }
        }
    }

    /// Closes the connection cleanly, so that the source does not consider it broken.
    pub(super) async fn close(mut self) {
        // Ignore a timeout. The other node then merely sees a broken connection.
        let _ = timeout(CLOSING_MAX, self.writer.shutdown()).await;
    }

    async fn send(&mut self, frame: Bytes) -> Result<(), ReadingError> {
        self.writer.write_frame(frame).await?;
        Ok(self.writer.flush().await?)
    }
}

impl From<FrameError> for ReadingError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Io(error) => Self::Connection(error),
            garbage => Self::Garbage(garbage.to_string()),
        }
    }
}

impl From<CodecError> for ReadingError {
    fn from(error: CodecError) -> Self {
        Self::Garbage(error.to_string())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_message_is_waited_for_while_it_arrives_but_not_for_ever() {
        for (time_max, arrives) in [(120, true), (5, false)] {
            let (ours, mut theirs) = tokio::io::duplex(1000);
            theirs.write_all(&FetchResponse::Welcome.encode()).await.unwrap();
            let mut reading = SourceConnection::begin(Box::new(ours), GroupId([1; 32])).await.unwrap();
            let dripping = async {
                for byte in FetchResponse::End(7).encode() {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    theirs.write_u8(byte).await.unwrap();
                }
            };
            let waiting = reading.next_within(Duration::from_secs(2), Duration::from_secs(time_max));
            assert_eq!(tokio::join!(dripping, waiting).1.is_some(), arrives);
        }
    }
}
