//! Accepts the connections of a proxy, and bounds their number.

use std::io;
use std::time::Duration;

use steeldb::Proxy;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const CONNECTIONS_MAX: usize = 1000;

/// Beyond that bound, so many are heard at a time, and each for so long. Further ones wait in the listener's queue.
const SURPLUS_MAX: usize = 100;
const SURPLUS_TIME_MAX: Duration = Duration::from_secs(5);

/// PostgreSQL's bound for a first message.
const STARTUP_BYTES_MAX: u32 = 10_000;

const REFUSAL: &[u8] = b"SFATAL\0VFATAL\0C53300\0Msorry, too many clients already\0\0";

pub async fn serve<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    proxy: Proxy,
    accept: impl AsyncFn() -> io::Result<S>,
    stopped: impl Future<Output = ()>,
) {
    let (mut connections, mut surplus, mut stopped) = (JoinSet::new(), JoinSet::new(), std::pin::pin!(stopped));
    loop {
        tokio::select! {
            // Those that have ended give up their places before the next one is counted.
            biased;
            () = &mut stopped => break,
            Some(_) = connections.join_next() => {}
            Some(_) = surplus.join_next() => {}
            accepted = accept(), if connections.len() < CONNECTIONS_MAX || surplus.len() < SURPLUS_MAX => {
                let proxy = proxy.clone();
                match accepted {
                    Ok(stream) if connections.len() < CONNECTIONS_MAX => {
                        connections.spawn(async move { proxy.serve(stream).await });
                    }
                    Ok(stream) => _ = surplus.spawn(timeout(SURPLUS_TIME_MAX, turn_away(proxy, stream))),
                    Err(error) => {
                        tracing::warn!("cannot accept a connection: {error}");
                        sleep(Duration::from_millis(100)).await;
                    }
                }
            }
        }
    }
    // The aborts of open transactions get a moment to leave, or they would keep their places until their leases end.
    connections.shutdown().await;
    sleep(Duration::from_millis(400)).await;
}

/// Passes a CancelRequest on, and refuses all else. Drivers show an error only once encryption has been declined.
async fn turn_away(proxy: Proxy, mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    loop {
        let length = stream.read_u32().await?;
        let mut body = vec![0; length.clamp(4, STARTUP_BYTES_MAX) as usize - 4];
        stream.read_exact(&mut body).await?;
        match body[..] {
            [4, 210, 22, 47 | 48, ..] => stream.write_all(b"N").await?,
            [4, 210, 22, 46, ..] => {
                let request = [&length.to_be_bytes()[..], &body].concat();
                return proxy.serve(tokio::io::join(&request[..], tokio::io::sink())).await;
            }
            _ => {
                return stream
                    .write_all(&[b"E", &(4 + REFUSAL.len() as u32).to_be_bytes()[..], REFUSAL].concat())
                    .await;
            }
        }
    }
}
