//! The bounded queue of encoded frames for one connection.
//! Both the bytes and the number of frames are bounded.
//!
//! Producers never wait, so a stalled connection blocks nothing else. At the bound a producer is either refused
//! ([`Outbox::push`]) or evicts the oldest frames ([`Outbox::push_evicting_oldest`]). Frames stay across reconnects
//! unless [`Outbox::clear`] is called.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use bytes::Bytes;
use tokio::io::AsyncWrite;
use tokio::sync::Notify;

use crate::net::framing::{COALESCE_BYTES, FrameWriter};

/// A bounded queue of frames with many producers and one writer.
#[derive(Debug)]
pub struct Outbox {
    queue: Mutex<Queue>,
    changed: Notify,
    bytes_max: usize,
    frames_max: usize,
}

#[derive(Debug, Default)]
struct Queue {
    frames: VecDeque<Bytes>,
    bytes: usize,
    is_closed: bool,
}

/// The error for a frame that an [`Outbox`] did not queue, because it is full or closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("too much waits for this connection")]
pub struct Full;

impl Outbox {
    /// An empty outbox for at most `bytes_max` bytes and `frames_max` frames. A single frame above the byte bound is
    /// taken when nothing else waits.
    #[must_use]
    pub fn new(bytes_max: usize, frames_max: usize) -> Self {
        Self { queue: Mutex::default(), changed: Notify::new(), bytes_max, frames_max }
    }

    /// Takes a frame if there is capacity.
    ///
    /// # Errors
    /// The outbox is full or closed.
    pub fn push(&self, frame: Bytes) -> Result<(), Full> {
        self.push_without_waking(frame).map(|()| self.wake())
    }

    /// Queues a frame if there is capacity, without waking the writer. The frame may wait until [`Self::wake`] is
    /// called, or the writer is polled anyway.
    pub fn push_without_waking(&self, frame: Bytes) -> Result<(), Full> {
        let mut queue = self.lock();
        if queue.is_closed || !self.has_capacity(&queue, frame.len()) {
            return Err(Full);
        }
        queue.bytes += frame.len();
        queue.frames.push_back(frame);
        Ok(())
    }

    /// Wakes the writer, so that it looks for frames.
    pub fn wake(&self) {
        self.changed.notify_one();
    }

    /// Queues a frame, evicting the oldest if there is no capacity. Returns how many were evicted.
    pub fn push_evicting_oldest(&self, frame: Bytes) -> usize {
        let mut queue = self.lock();
        if queue.is_closed {
            return 0;
        }
        let mut dropped = 0;
        while !self.has_capacity(&queue, frame.len()) {
            let oldest = queue.frames.pop_front().map_or(0, |oldest| oldest.len());
            queue.bytes -= oldest;
            dropped += 1;
        }
        queue.bytes += frame.len();
        queue.frames.push_back(frame);
        drop(queue);
        self.changed.notify_one();
        dropped
    }

    /// Whether a frame equal to `frame` is queued. Compares only the newest `compared_max` frames of the same length: a
    /// peer can have the queue filled with frames that differ only at their ends, and comparing with all would cost as
    /// much as the queue holds.
    pub(crate) fn holds(&self, frame: &Bytes, compared_max: usize) -> bool {
        let queue = self.lock();
        let alike = queue.frames.iter().rev().filter(|queued| queued.len() == frame.len());
        alike.take(compared_max).any(|queued| queued == frame)
    }

    /// Drops all queued frames.
    pub fn clear(&self) {
        let mut queue = self.lock();
        queue.frames.clear();
        queue.bytes = 0;
    }

    /// Refuses further frames. The writer ends once the queued ones are written.
    pub fn close(&self) {
        self.lock().is_closed = true;
        self.changed.notify_one();
    }

    /// The total size of the queued frames.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.lock().bytes
    }

    /// How many frames wait, and how many may.
    #[must_use]
    pub fn occupancy(&self) -> (usize, usize) {
        (self.lock().frames.len(), self.frames_max)
    }

    /// The next frame, without waiting.
    pub fn pop(&self) -> Option<Bytes> {
        let mut queue = self.lock();
        let frame = queue.frames.pop_front()?;
        queue.bytes -= frame.len();
        Some(frame)
    }

    /// Waits for the next frame; `None` once the outbox is closed and empty. Cancel-safe; one writer at a time.
    pub async fn next(&self) -> Option<Bytes> {
        loop {
            if let Some(frame) = self.pop() {
                return Some(frame);
            }
            if self.lock().is_closed {
                return None;
            }
            let mut changed = pin!(self.changed.notified());
            poll_fn(|cx| if self.lock().frames.is_empty() { changed.as_mut().poll(cx) } else { Poll::Ready(()) }).await;
        }
    }

    fn has_capacity(&self, queue: &Queue, bytes: usize) -> bool {
        queue.frames.is_empty() || (queue.bytes + bytes <= self.bytes_max && queue.frames.len() < self.frames_max)
    }

    /// Locks the queue, ignoring poison. No code panics while it holds the lock, so the queue is always consistent.
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes frames out of `outbox` until it is closed and empty: everything that waits leaves in one write, up to
/// [`COALESCE_BYTES`].
///
/// # Errors
/// The connection failed. Frames that were already taken out are lost with it.
pub async fn write_frames<W: AsyncWrite + Unpin>(outbox: &Outbox, io: W) -> io::Result<()> {
    drain(outbox, FrameWriter::new(io)).await
}

/// Writes frames out of `outbox` through an existing `writer`, until the outbox is closed and empty.
///
/// # Errors
/// The connection failed. Frames that were already taken out are lost with it.
pub async fn drain<W: AsyncWrite + Unpin>(outbox: &Outbox, mut writer: FrameWriter<W>) -> io::Result<()> {
    while let Some(first) = outbox.next().await {
        let mut bytes = first.len();
        writer.write_frame(first).await?;
        while bytes < COALESCE_BYTES
            && let Some(frame) = outbox.pop()
        {
            bytes += frame.len();
            writer.write_frame(frame).await?;
        }
        writer.flush().await?;
    }
    writer.shutdown().await
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;
    use crate::net::framing::{FRAME_BYTES_MAX, FrameReader, encode_frame};

    const DEADLINE: Duration = Duration::from_secs(60);

    fn frame(kind: u8, size: usize) -> Bytes {
        encode_frame(kind, &[&vec![0; size]])
    }

    #[test]
    fn at_the_bound_a_frame_is_refused_or_the_oldest_give_way() {
        let outbox = Outbox::new(50, 3);
        assert_eq!(outbox.push(frame(1, 15)), Ok(()));
        assert_eq!(outbox.push(frame(2, 15)), Ok(()));
        assert_eq!(outbox.push(frame(3, 15)), Err(Full), "60 bytes");
        assert_eq!(outbox.push_evicting_oldest(frame(3, 15)), 1);
        assert_eq!((outbox.bytes(), outbox.occupancy()), (40, (2, 3)));
        assert_eq!(outbox.push_evicting_oldest(frame(4, 200)), 2, "alone, even a large one is taken");
        assert_eq!(outbox.push(frame(5, 0)), Err(Full));
        assert_eq!(outbox.pop().unwrap()[4], 4);
        for kind in 1..=3 {
            assert_eq!(outbox.push(frame(kind, 0)), Ok(()));
        }
        assert_eq!(outbox.push(frame(4, 0)), Err(Full), "three frames");
        outbox.clear();
        assert_eq!((outbox.bytes(), outbox.pop()), (0, None));
    }

    #[tokio::test(start_paused = true)]
    async fn the_writer_drains_in_order_and_ends_when_closed() {
        let outbox = std::sync::Arc::new(Outbox::new(1 << 20, 1000));
        let (near, far) = tokio::io::duplex(64);
        let writing = tokio::spawn({
            let outbox = outbox.clone();
            async move { write_frames(&outbox, near).await }
        });
        for kind in 0..200 {
            outbox.push(frame(kind, usize::from(kind))).unwrap();
            tokio::task::yield_now().await;
        }
        outbox.close();
        assert_eq!(outbox.push(frame(0, 0)), Err(Full));
        let mut reader = FrameReader::new(far, FRAME_BYTES_MAX);
        for kind in 0..200 {
            assert_eq!(timeout(DEADLINE, reader.read_frame()).await.unwrap().unwrap().unwrap().kind, kind);
        }
        assert_eq!(timeout(DEADLINE, reader.read_frame()).await.unwrap().unwrap(), None);
        timeout(DEADLINE, writing).await.unwrap().unwrap().unwrap();
    }
}
