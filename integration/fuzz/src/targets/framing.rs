//! Fuzzes the splitting of a byte stream into frames.

pub mod dictionary;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use frontend_shim::links::frame::ToNode;
use futures::FutureExt as _;
use replica_host::net::framing::{Frame, FrameError, FrameReader, encode_frame};
use tokio::io::{AsyncRead, ReadBuf};

use crate::outcome::{Outcome, size};
use crate::target::{Heap, Seed, Target};

pub const FRAMING: Target = Target {
    name: "framing",
    about: "a stream of frames that arrives in pieces: the pieces do not matter, and no frame is longer than allowed. The \
            first byte is the length of a piece",
    run: framing,
    seeds: || {
        let frames = [ToNode::Ping(7).encode(), ToNode::Ping(8).encode()].concat();
        vec![Seed::new("two-pings", [&[3][..], &frames].concat())]
    },
    heap: Heap { base: 512 << 10, per_byte: 16 },
    test_runs: 10_000,
};

fn framing(input: &[u8]) -> Outcome {
    let Some((piece, stream)) = input.split_first() else { return Outcome::refused("nothing") };
    let (frames, end) = read_all(stream, usize::from(*piece).max(1));
    let (at_once, end_at_once) = read_all(stream, usize::MAX);
    assert_eq!(frames, at_once, "frames depend on how they arrive");
    assert_eq!(end.is_ok(), end_at_once.is_ok());
    assert!(frames.iter().all(|frame| frame.payload.len() < FRAME_BYTES_MAX));
    let written: Vec<u8> = frames.iter().flat_map(|frame| encode_frame(frame.kind, &[&frame.payload])).collect();
    assert!(stream.starts_with(&written), "frames that were not sent");
    assert!(end.is_err() || written.len() == stream.len(), "bytes are left out");
    match end {
        Ok(()) => Outcome::accepted(size(frames.len())),
        Err(error) => Outcome::refused(format_args!("{} then {error}", size(frames.len()))),
    }
}

fn read_all(stream: &[u8], piece: usize) -> (Vec<Frame>, Result<(), FrameError>) {
    let mut reader = FrameReader::new(Pieces { stream, piece }, FRAME_BYTES_MAX);
    let mut frames = Vec::new();
    loop {
        match reader.read_frame().now_or_never().expect("a connection that never waits") {
            Ok(Some(frame)) => frames.push(frame),
            Ok(None) => return (frames, Ok(())),
            Err(error) => return (frames, Err(error)),
        }
    }
}

/// A connection that gives so many bytes at a time.
struct Pieces<'a> {
    stream: &'a [u8],
    piece: usize,
}

impl AsyncRead for Pieces<'_> {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let length = self.piece.min(self.stream.len()).min(buffer.remaining());
        let (now, later) = self.stream.split_at(length);
        buffer.put_slice(now);
        self.stream = later;
        Poll::Ready(Ok(()))
    }
}

const FRAME_BYTES_MAX: usize = 4096;
