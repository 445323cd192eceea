//! Accepts the connections of a proxy, bounds their number, and refuses them while it starts.

use std::fmt::Display;
use std::io;
use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::Proxy;

const CONNECTIONS_MAX: usize = 1000;

/// Beyond that bound or before the start, so many are heard at a time, and each for so long. Further ones wait in the
/// listener's queue.
const SURPLUS_MAX: usize = 100;
const SURPLUS_TIME_MAX: Duration = Duration::from_secs(5);

/// PostgreSQL's bound for a first message.
const STARTUP_BYTES_MAX: u32 = 10_000;

/// Until the proxy has started, `delay` says what it waits for.
pub async fn serve<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    (starting, delay): (impl Future<Output = Result<Proxy>>, impl Fn() -> String),
    (place, mut accept): (impl Display, impl AsyncFnMut() -> io::Result<S>),
    stopped: impl Future<Output = ()>,
) -> Result<()> {
    let (mut connections, mut surplus, mut proxy) = (JoinSet::new(), JoinSet::new(), None::<Proxy>);
    let (mut starting, mut stopped) = (pin!(starting), pin!(stopped));
    loop {
        let has_room = proxy.is_some() && connections.len() < CONNECTIONS_MAX;
        tokio::select! {
            // Those that have ended give up their places before the next one is counted.
            biased;
            () = &mut stopped => break,
            started = &mut starting, if proxy.is_none() => {
                proxy = Some(started?);
                tracing::info!("the proxy is ready on {place}");
            }
            Some(_) = connections.join_next() => {}
            Some(_) = surplus.join_next() => {}
            accepted = accept(), if has_room || surplus.len() < SURPLUS_MAX => {
                match (accepted, proxy.clone()) {
                    (Ok(stream), Some(proxy)) if has_room => {
                        connections.spawn(async move { proxy.serve(stream).await });
                    }
                    (Ok(stream), proxy) => {
                        let refusal = if proxy.is_some() {
                            fatal("53300", "sorry, too many clients already")
                        } else {
                            fatal("57P03", &format!("the database system is starting up: {}", delay()))
                        };
                        surplus.spawn(timeout(SURPLUS_TIME_MAX, turn_away(proxy, stream, refusal)));
                    }
                    (Err(error), _) => {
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
    Ok(())
}

/// An ErrorResponse that ends a connection.
fn fatal(code: &str, message: &str) -> Vec<u8> {
    let fields = format!("SFATAL\0VFATAL\0C{code}\0M{}\0\0", message.replace('\0', " "));
    [&b"E"[..], &(4 + fields.len() as u32).to_be_bytes()[..], fields.as_bytes()].concat()
}

/// Passes a CancelRequest on, and refuses all else. Drivers show an error only once encryption has been declined.
async fn turn_away(
    proxy: Option<Proxy>,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    refusal: Vec<u8>,
) -> io::Result<()> {
    loop {
        let length = stream.read_u32().await?;
        let mut body = vec![0; length.clamp(4, STARTUP_BYTES_MAX) as usize - 4];
        stream.read_exact(&mut body).await?;
        match body[..] {
            [4, 210, 22, 47 | 48, ..] => stream.write_all(b"N").await?,
            [4, 210, 22, 46, ..] => {
                let Some(proxy) = &proxy else { return Ok(()) };
                let request = [&length.to_be_bytes()[..], &body].concat();
                return proxy.serve(tokio::io::join(&request[..], tokio::io::sink())).await;
            }
            _ => return stream.write_all(&refusal).await,
        }
    }
}
