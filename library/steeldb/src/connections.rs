//! Accepts the connections of a proxy and bounds their number. Refuses them while the proxy starts.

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

/// How many connections may be in the course of being refused, because they exceed [`CONNECTIONS_MAX`] or the proxy has
/// not started. Each gets [`SURPLUS_TIME_MAX`] to send its first message. Further connections wait in the listener's
/// queue.
const SURPLUS_MAX: usize = 100;
const SURPLUS_TIME_MAX: Duration = Duration::from_secs(5);

/// PostgreSQL's limit on the size of a startup message.
const STARTUP_BYTES_MAX: u32 = 10_000;

/// Serves the connections from `accept` until `stopped` completes. Until `starting` yields the proxy, connections are
/// refused with the text from `delay`, which says what the proxy waits for. `place` names the listener in the log.
pub async fn serve<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    starting: impl Future<Output = Result<Proxy>>,
    delay: impl Fn() -> String,
    place: impl Display,
    mut accept: impl AsyncFnMut() -> io::Result<S>,
    stopped: impl Future<Output = ()>,
) -> Result<()> {
    let (mut connections, mut surplus, mut proxy) = (JoinSet::new(), JoinSet::new(), None::<Proxy>);
    let (mut starting, mut stopped) = (pin!(starting), pin!(stopped));
    loop {
        let has_room = proxy.is_some() && connections.len() < CONNECTIONS_MAX;
        tokio::select! {
            // Reap the connections that have ended before accepting the next one, so that they do not count against the
            // limit.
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
                        surplus.spawn(timeout(SURPLUS_TIME_MAX, refuse_connection(proxy, stream, refusal)));
                    }
                    (Err(error), _) => {
                        tracing::warn!("cannot accept a connection: {error}");
                        sleep(Duration::from_millis(100)).await;
                    }
                }
            }
        }
    }
    // Give the aborts of open transactions a moment to be sent. Otherwise those would stay open until their leases end.
    connections.shutdown().await;
    sleep(Duration::from_millis(400)).await;
    Ok(())
}

/// An ErrorResponse that ends a connection.
fn fatal(code: &str, message: &str) -> Vec<u8> {
    let fields = format!("SFATAL\0VFATAL\0C{code}\0M{}\0\0", message.replace('\0', " "));
    [&b"E"[..], &(4 + fields.len() as u32).to_be_bytes()[..], fields.as_bytes()].concat()
}

/// Passes a CancelRequest on to the proxy, and answers any other connection with `refusal`. Requests for encryption are
/// declined first, because drivers show an error only after that.
async fn refuse_connection(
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
