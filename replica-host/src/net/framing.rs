//! The frames of the protocols between nodes, and between frontends and nodes.
//!
//! A frame is its length in four bytes (big-endian, counting what follows), one byte that says its kind, and a payload.
//! Reading is buffered, so that a burst of small frames costs one system call; writing coalesces, so that everything
//! that waits leaves in one write. A length is checked before anything is allocated, and memory for a large frame grows
//! with the bytes that really arrive, so a peer cannot make us reserve what it never sends.

mod frame;
mod packed_frames;
pub mod packing;

use std::io;

use bytes::{Buf as _, BufMut, Bytes, BytesMut};
use mod_smart::codec::{CodecError, Reader};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use self::frame::LENGTH_BYTES;
pub use self::frame::{FRAME_BYTES_MAX, Frame, FrameError, encode_frame, frame_head};
use self::packed_frames::{Packing, Unpacking};

/// Reads frames from a connection.
#[derive(Debug)]
pub struct FrameReader<R> {
    io: R,
    buffer: BytesMut,
    frame_bytes_max: usize,
    unpacking: Option<Unpacking>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// A reader that takes frames of at most `frame_bytes_max` bytes. Give it a small bound until the other side is
    /// authenticated, then [`FrameReader::allow`] more.
    #[must_use]
    pub fn new(io: R, frame_bytes_max: usize) -> Self {
        Self { io, buffer: BytesMut::new(), frame_bytes_max, unpacking: None }
    }

    /// Changes the size limit for further frames.
    pub fn allow(&mut self, frame_bytes_max: usize) {
        self.frame_bytes_max = frame_bytes_max;
    }

    /// Bytes that have arrived but were not returned in a frame yet.
    #[must_use]
    pub fn arrived_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// The next frame; `None` when the other side has closed the connection between two frames. Cancel-safe.
    ///
    /// # Errors
    /// The connection failed, or what arrived is not a frame: nothing more can be read then. A frame that is too long
    /// is still there, and can be read once it is allowed.
    pub async fn read_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        loop {
            if let Some(frame) = self.take_frame()? {
                return Ok(Some(frame));
            }
            let bytes = self.make_space();
            if self.io.read_buf(&mut (&mut self.buffer).limit(bytes)).await? == 0 {
                return if self.buffer.is_empty() { Ok(None) } else { Err(cut_off().into()) };
            }
        }
    }

    fn take_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        let Some(length) = self.announced() else { return Ok(None) };
        if length == 0 {
            return Err(FrameError::Empty);
        }
        if length > self.frame_bytes_max {
            return Err(FrameError::TooLong { length, bytes_max: self.frame_bytes_max });
        }
        if self.buffer.len() < LENGTH_BYTES + length {
            return Ok(None);
        }
        let (kind, payload) = (self.buffer[LENGTH_BYTES], &self.buffer[LENGTH_BYTES + 1..LENGTH_BYTES + length]);
        if let Some(unpacking) = &mut self.unpacking
            && let Some(frame) = unpacking.on_frame(kind, payload, self.frame_bytes_max)?
        {
            self.buffer.advance(LENGTH_BYTES + length);
            if length > COPY_BYTES_MAX {
                self.buffer = BytesMut::from(&self.buffer[..]);
            }
            return Ok(Some(frame));
        }
        let whole = self.buffer.split_to(LENGTH_BYTES + length);
        // A long-lived payload must not keep a larger read buffer alive. So a small payload is copied out. A large one
        // keeps the buffer, and the bytes after it are copied into a new buffer.
        let payload = if length <= COPY_BYTES_MAX {
            Bytes::copy_from_slice(&whole[LENGTH_BYTES + 1..])
        } else {
            self.buffer = BytesMut::from(&self.buffer[..]);
            whole.freeze().slice(LENGTH_BYTES + 1..)
        };
        Ok(Some(Frame { kind, payload }))
    }

    fn announced(&self) -> Option<usize> {
        let length = self.buffer.first_chunk::<LENGTH_BYTES>()?;
        Some(u32::from_be_bytes(*length) as usize)
    }

    /// Grows the read buffer by doubling, up to the end of the current frame, so that copying stays linear and a sender
    /// must send the bytes that it makes us allocate. Returns how many bytes to read at most, so that little of the
    /// next frame lands in the same buffer.
    fn make_space(&mut self) -> usize {
        let wanted = self.announced().map_or(0, |length| LENGTH_BYTES + length);
        let missing = wanted.saturating_sub(self.buffer.len());
        self.buffer.reserve(missing.min(self.buffer.len()).max(READ_BYTES));
        missing.max(READ_BYTES)
    }
}

/// Writes frames to a connection, many small ones at a time.
#[derive(Debug)]
pub struct FrameWriter<W> {
    io: W,
    buffer: BytesMut,
    packing: Option<Packing>,
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    #[must_use]
    pub fn new(io: W) -> Self {
        Self { io, buffer: BytesMut::new(), packing: None }
    }

    /// Adds a whole frame, as [`encode_frame`] made it. Writes only when enough is buffered.
    pub async fn write_frame(&mut self, mut frame: Bytes) -> io::Result<()> {
        if let Some(packing) = &mut self.packing {
            frame = packing.prepare(frame, &mut self.buffer);
        }
        if self.buffer.len() + frame.len() > COALESCE_BYTES {
            self.write_buffer().await?;
        }
        if frame.len() > COALESCE_BYTES {
            return self.io.write_all(&frame).await;
        }
        self.buffer.put_slice(&frame);
        Ok(())
    }

    /// Sends what is buffered.
    pub async fn flush(&mut self) -> io::Result<()> {
        self.write_buffer().await?;
        self.io.flush().await
    }

    /// Flushes, and closes the writing half.
    pub async fn shutdown(&mut self) -> io::Result<()> {
        self.flush().await?;
        self.io.shutdown().await
    }

    async fn write_buffer(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        self.io.write_all(&self.buffer).await?;
        self.buffer.clear();
        Ok(())
    }
}

fn cut_off() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the connection ended inside a frame")
}

/// Most bytes of a frame before the sender has identified itself.
pub const HELLO_FRAME_BYTES_MAX: usize = 64 << 10;

/// The most bytes of small frames that go into one write.
pub const COALESCE_BYTES: usize = 128 << 10;

const READ_BYTES: usize = 64 << 10;
const COPY_BYTES_MAX: usize = 64 << 10;

/// The lowest frame kind of a control message, in either direction. A receiver ignores a control message whose kind it
/// does not know.
pub const FIRST_NOTICE: u8 = 128;

/// Reads a small field as a copy, so that keeping it does not keep the large fields of its frame in memory.
///
/// # Errors
/// The field is missing or too long.
pub fn small_bytes(reader: &mut Reader, bytes_max: usize) -> Result<Bytes, CodecError> {
    let bytes = reader.bytes()?;
    if bytes.len() > bytes_max {
        return Err(CodecError::Count(bytes.len() as u64));
    }
    Ok(Bytes::copy_from_slice(&bytes))
}

/// The size limit of the text with which a node explains why it refuses a connection.
pub const REASON_BYTES_MAX: usize = 1024;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;
    use std::time::Duration;

    use proptest::prelude::*;
    use tokio::time::timeout;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    async fn read_all(input: &[u8], frame_bytes_max: usize) -> (Vec<Frame>, Option<FrameError>) {
        let mut reader = FrameReader::new(input, frame_bytes_max);
        let mut frames = Vec::new();
        loop {
            match reader.read_frame().await {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => return (frames, None),
                Err(error) => return (frames, Some(error)),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn frames_of_any_size_arrive_in_order() {
        let sizes = [0, 1, 100, 40_000, 200_000, 3, 1 << 20, 0];
        let (near, far) = tokio::io::duplex(1000);
        let sending = tokio::spawn(async move {
            let mut writer = FrameWriter::new(near);
            for (kind, size) in (1..).zip(sizes) {
                writer
                    .write_frame(encode_frame(kind, &[&vec![kind; size / 2], &vec![9; size - size / 2]]))
                    .await
                    .unwrap();
            }
            writer.shutdown().await.unwrap();
        });
        let mut reader = FrameReader::new(far, FRAME_BYTES_MAX);
        for (kind, size) in (1..).zip(sizes) {
            let frame = timeout(DEADLINE, reader.read_frame()).await.unwrap().unwrap().unwrap();
            assert_eq!((frame.kind, frame.payload.len()), (kind, size));
            assert!(frame.payload.iter().take(size / 2).all(|&byte| byte == kind));
        }
        assert_eq!(timeout(DEADLINE, reader.read_frame()).await.unwrap().unwrap(), None);
        timeout(DEADLINE, sending).await.unwrap().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn no_payload_keeps_the_memory_of_another() {
        let sizes = [100, 1 << 20, 70_000, 20_000, 3 << 20, 100_000, 10];
        let sent = sizes.map(|size| encode_frame(1, &[&vec![7; size]])).concat();
        let mut reader = FrameReader::new(&sent[..], FRAME_BYTES_MAX);
        let mut frames = Vec::new();
        while let Some(frame) = reader.read_frame().await.unwrap() {
            frames.push(frame);
        }
        assert_eq!(frames.iter().map(|frame| frame.payload.len()).collect::<Vec<_>>(), sizes);
        assert!(frames.iter().all(|frame| frame.payload.is_unique()));
    }

    #[tokio::test(start_paused = true)]
    async fn small_frames_leave_in_one_write() {
        let mut writer = FrameWriter::new(counting::Counting::default());
        for _ in 0..100 {
            writer.write_frame(encode_frame(1, &[b"vote"])).await.unwrap();
        }
        writer.flush().await.unwrap();
        assert_eq!((writer.io.writes, writer.io.bytes), (1, 900));
    }

    mod counting {
        use std::pin::Pin;
        use std::task::{Context, Poll};

        /// Counts the writes it is given.
        #[derive(Default)]
        pub(super) struct Counting {
            pub(super) writes: usize,
            pub(super) bytes: usize,
        }

        impl tokio::io::AsyncWrite for Counting {
            fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> {
                self.writes += 1;
                self.bytes += bytes.len();
                Poll::Ready(Ok(bytes.len()))
            }

            fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
                Poll::Ready(Ok(()))
            }

            fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
                Poll::Ready(Ok(()))
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_announced_length_above_the_bound_is_refused_before_it_costs_memory() {
        let (frames, error) = read_all(&[0xff, 0xff, 0xff, 0xff, 1], FRAME_BYTES_MAX).await;
        assert!(frames.is_empty());
        assert_matches!(error, Some(FrameError::TooLong { length: 0xffff_ffff, .. }));
        let mut reader = FrameReader::new(&[0x06, 0, 0, 0, 1][..], FRAME_BYTES_MAX);
        assert_matches!(reader.read_frame().await, Err(FrameError::Io(_)), "96 MiB announced, one byte sent");
        assert!(reader.buffer.capacity() < 1 << 20);
    }

    #[tokio::test(start_paused = true)]
    async fn the_bound_grows_once_the_sender_is_known() {
        let frame = encode_frame(7, &[&[0; 100]]);
        let mut reader = FrameReader::new(&frame[..], 50);
        assert_matches!(reader.read_frame().await, Err(FrameError::TooLong { length: 101, bytes_max: 50 }));
        reader.allow(101);
        assert_eq!(reader.read_frame().await.unwrap().unwrap().payload.len(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn a_frame_that_is_cut_off_or_empty_is_an_error() {
        assert_matches!(read_all(&[0, 0, 0, 0], 10).await.1, Some(FrameError::Empty));
        assert_matches!(read_all(&[0, 0, 0, 3, 1], 10).await.1, Some(FrameError::Io(_)));
        assert_matches!(read_all(&[0, 0], 10).await.1, Some(FrameError::Io(_)));
    }

    proptest! {
        #[test]
        fn any_input_gives_frames_or_an_error(input in proptest::collection::vec(any::<u8>(), 0..300)) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let (frames, error) = runtime.block_on(read_all(&input, 200));
            let again: Vec<u8> = frames.iter().flat_map(|f| encode_frame(f.kind, &[&f.payload])).collect();
            prop_assert!(input.starts_with(&again));
            prop_assert_eq!(error.is_none(), again.len() == input.len());
        }
    }
}
