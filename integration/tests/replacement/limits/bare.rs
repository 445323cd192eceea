//! HTTP/2 frame by frame, for what no client library does.
//! That is a message without an end, or a stream that takes no answer.

use std::collections::BTreeMap;

use integration::site::STEP_TIMEOUT;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufStream};
use tokio::time::timeout;

/// A connection that grants no window for answers.
pub struct Bare {
    io: BufStream<Box<dyn Io>>,
    /// As the server has said them.
    settings: BTreeMap<u16, u32>,
    /// What may be sent on each stream that is open; 0 is the connection.
    windows: BTreeMap<u32, usize>,
    opened: u32,
    /// Streams of which the server has said anything.
    answered: u32,
}

pub trait Io: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}

impl Bare {
    /// `None` here and below: the server has closed the connection.
    pub async fn over(io: impl Io + 'static) -> Option<Self> {
        let (io, windows) = (BufStream::new(Box::new(io) as _), BTreeMap::from([(0, 65_535)]));
        let mut bare = Self { io, settings: BTreeMap::new(), windows, opened: 0, answered: 0 };
        bare.io.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.ok()?;
        bare.write(SETTINGS, 0, 0, &[0, INITIAL_WINDOW_SIZE as u8, 0, 0, 0, 0]).await?;
        bare.read().await?;
        bare.write(SETTINGS, ACK, 0, &[]).await?;
        Some(bare)
    }

    /// How many streams the server allows it.
    pub fn streams_max(&self) -> u32 {
        self.settings[&MAX_CONCURRENT_STREAMS]
    }

    /// Opens so many streams and waits until the server has seen them. Gives the last.
    pub async fn open(&mut self, path: &str, count: u32) -> Option<u32> {
        // POST, https, and two literals whose names are in the static table of HPACK.
        let headers =
            [&[0x83, 0x87, 4, path.len() as u8], path.as_bytes(), &[15, 16, 16], b"application/grpc"].concat();
        for _ in 0..count {
            let stream = 2 * self.opened + 1;
            self.opened += 1;
            self.windows.insert(stream, self.settings[&INITIAL_WINDOW_SIZE] as usize);
            self.write(HEADERS, END_HEADERS, stream, &headers).await?;
        }
        while self.answered < self.opened {
            self.read().await?;
        }
        Some(2 * self.opened - 1)
    }

    /// Announces a message of `length` bytes and sends `sent` of them, which are empty fields that no envelope has.
    /// Stops if the server ends the stream.
    pub async fn send(&mut self, stream: u32, length: usize, sent: usize) -> Option<()> {
        self.write_data(stream, &[&[0][..], &(length as u32).to_be_bytes()].concat()).await?;
        let piece = [0x1a, 0].repeat(32 << 10);
        for start in (0..sent).step_by(piece.len()) {
            self.write_data(stream, &piece[..piece.len().min(sent - start)]).await?;
        }
        self.io.flush().await.ok()
    }

    async fn write_data(&mut self, stream: u32, data: &[u8]) -> Option<()> {
        while let Some(&window) = self.windows.get(&stream) {
            if window.min(self.windows[&0]) >= data.len() {
                for of in [0, stream] {
                    self.windows.entry(of).and_modify(|window| *window -= data.len());
                }
                return self.write(DATA, 0, stream, data).await;
            }
            self.read().await?;
        }
        Some(())
    }

    async fn write(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Option<()> {
        let length = (payload.len() as u32).to_be_bytes();
        self.io.write_all(&[&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()).await.ok()
    }

    async fn read(&mut self) -> Option<()> {
        self.io.flush().await.ok()?;
        let mut head = [0; 9];
        timeout(STEP_TIMEOUT, self.io.read_exact(&mut head)).await.expect("the server goes on").ok()?;
        let mut payload = vec![0; number(&head[..3]) as usize];
        timeout(STEP_TIMEOUT, self.io.read_exact(&mut payload)).await.unwrap().ok()?;
        let stream = number(&head[5..]);
        match head[3] {
            HEADERS if payload.first() == Some(&STATUS_200) => self.answered += 1,
            RST_STREAM => drop(self.windows.remove(&stream)),
            SETTINGS => self.settings.extend(payload.chunks(6).map(|it| (number(&it[..2]) as u16, number(&it[2..])))),
            WINDOW_UPDATE => drop(self.windows.entry(stream).and_modify(|it| *it += number(&payload) as usize)),
            _ => {}
        }
        Some(())
    }
}

fn number(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0, |number, byte| number << 8 | u32::from(*byte))
}

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;

const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

const MAX_CONCURRENT_STREAMS: u16 = 3;
const INITIAL_WINDOW_SIZE: u16 = 4;

/// What an answer begins with, and trailers do not.
const STATUS_200: u8 = 0x88;
