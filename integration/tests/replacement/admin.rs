//! A minimal client for the HTTP endpoints of an orderer.

use anyhow::Context as _;
use integration::site::STEP_TIMEOUT;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// What the participation API answers.
pub struct Answer {
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    body: Vec<u8>,
}

impl Answer {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&self.body)))
    }
}

pub async fn get(port: u16, path: &str) -> Answer {
    ask(port, &format!("GET {path} HTTP/1.1\r\n"), &[]).await
}

/// None if nothing answers at the port.
pub async fn try_get(port: u16, path: &str) -> Option<Answer> {
    try_ask(port, &format!("GET {path} HTTP/1.1\r\n"), &[]).await.ok()
}

pub async fn delete(port: u16, channel: &str) -> Answer {
    ask(port, &format!("DELETE /participation/v1/channels/{channel} HTTP/1.1\r\n"), &[]).await
}

pub async fn join(port: u16, block: &[u8]) -> Answer {
    let head = "POST /participation/v1/channels HTTP/1.1\r\nContent-Type: multipart/form-data; boundary=here\r\n";
    let part = "--here\r\nContent-Disposition: form-data; name=\"config-block\"; filename=\"block\"\r\n\r\n";
    let body = [part.as_bytes(), block, b"\r\n--here--\r\n"].concat();
    ask(port, head, &body).await
}

async fn ask(port: u16, head: &str, body: &[u8]) -> Answer {
    try_ask(port, head, body).await.unwrap()
}

async fn try_ask(port: u16, head: &str, body: &[u8]) -> anyhow::Result<Answer> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let head = format!("{head}Host: localhost\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all(&[head.as_bytes(), body].concat()).await?;
    let mut received = Vec::new();
    // A command behind a step that hangs is answered late.
    timeout(5 * STEP_TIMEOUT, stream.read_to_end(&mut received)).await.context("no answer in time")??;
    let end = received.windows(4).position(|window| window == b"\r\n\r\n").context("a head")?;
    let status = std::str::from_utf8(&received[9..12])?.parse()?;
    let (head, body) = (String::from_utf8_lossy(&received[..end]).into_owned(), received[end + 4..].to_vec());
    Ok(Answer { status, head, body })
}
