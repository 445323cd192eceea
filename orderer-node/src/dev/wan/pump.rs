//! Forwards one direction of a TCP connection with emulated delays.
//!
//! The order of the bytes is kept. An end of stream is forwarded as an end of stream, an error as a reset.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::alarm::PreciseTimer;
use super::line::Line;

/// The connection is broken, and both ends must be reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Broken;

/// What is travelling over an emulated path: data, the end of the stream, or a reset.
#[derive(Debug)]
enum InTransit {
    /// Data. Dropping the permit frees its share of the connection's limit on bytes in flight.
    Bytes {
        bytes: Bytes,
        _permit: OwnedSemaphorePermit,
    },
    End,
    Break,
}

/// Copies from `near` to `far` with the delays of `line`, until the end of the stream has been passed on. Nothing
/// arrives before `not_before`. If writing to `far` fails, the failure is reported after the delay of `back`.
///
/// # Errors
/// Either end has failed, and the delay to the other end has passed.
pub(super) async fn carry(
    near: impl AsyncRead + Unpin,
    far: impl AsyncWrite + Unpin,
    line: &Line,
    back: &Line,
    alarm: &PreciseTimer,
    not_before: Instant,
) -> Result<(), Broken> {
    let (sender, receiver) = unbounded_channel();
    let (_, written) = tokio::join!(take(near, line, sender, not_before), give(far, receiver, alarm, back));
    written
}

async fn take(
    mut near: impl AsyncRead + Unpin,
    line: &Line,
    sender: UnboundedSender<(Instant, InTransit)>,
    not_before: Instant,
) {
    let quota = Arc::new(Semaphore::new(line.capacity()));
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut last = not_before;
    loop {
        let read = tokio::select! {
            read = near.read(&mut buffer) => read,
            // Stop reading, because the task that writes to the far end has ended.
            () = sender.closed() => return,
        };
        let bytes = read.as_ref().copied().unwrap_or(0);
        last = last.max(line.arrival(Instant::now(), bytes));
        let in_transit = match read {
            Ok(0) => InTransit::End,
            Err(_) => InTransit::Break,
            Ok(bytes) => {
                // Charge a minimum against the limit on bytes in flight, because a tiny chunk costs more memory than
                // its bytes.
                let charge = bytes.max(CHUNK_CHARGE_MIN) as u32;
                let Ok(permit) = Arc::clone(&quota).acquire_many_owned(charge).await else { return };
                InTransit::Bytes { bytes: Bytes::copy_from_slice(&buffer[..bytes]), _permit: permit }
            }
        };
        let is_last = !matches!(in_transit, InTransit::Bytes { .. });
        if sender.send((last, in_transit)).is_err() || is_last {
            return;
        }
    }
}

async fn give(
    mut far: impl AsyncWrite + Unpin,
    mut receiver: UnboundedReceiver<(Instant, InTransit)>,
    alarm: &PreciseTimer,
    back: &Line,
) -> Result<(), Broken> {
    while let Some((at, in_transit)) = receiver.recv().await {
        alarm.wait(at).await;
        let written = match &in_transit {
            InTransit::Bytes { bytes, .. } => far.write_all(bytes).await,
            InTransit::End => far.shutdown().await,
            InTransit::Break => return Err(Broken),
        };
        if written.is_err() {
            alarm.wait(back.arrival(Instant::now(), 0)).await;
            return Err(Broken);
        }
    }
    Ok(())
}

const CHUNK_BYTES: usize = 64 << 10;
const CHUNK_CHARGE_MIN: usize = 256;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use tokio::io::duplex;
    use tokio::time::timeout;

    use super::super::matrix::OneWay;
    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    const DELAY: Duration = Duration::from_millis(20);

    fn line(deviation: Duration, bytes_per_s: Option<f64>) -> Line {
        Line::new(OneWay { mean: DELAY, deviation }, bytes_per_s, 3)
    }

    #[tokio::test]
    async fn order_is_kept_under_jitter_and_the_end_comes_last() {
        let (alarm, line) = (PreciseTimer::start().unwrap(), line(DELAY, None));
        let ((mut client, near), (far, mut server)) = (duplex(1 << 16), duplex(1 << 16));
        let sending = async {
            for number in 0..200_u8 {
                client.write_all(&[number]).await.unwrap();
                tokio::task::yield_now().await;
            }
            client.shutdown().await.unwrap();
        };
        let receiving = async {
            let mut all = Vec::new();
            server.read_to_end(&mut all).await.unwrap();
            all
        };
        let all = async { tokio::join!(sending, carry(near, far, &line, &line, &alarm, Instant::now()), receiving) };
        let ((), carried, all) = timeout(DEADLINE, all).await.unwrap();
        assert_eq!(carried, Ok(()));
        assert_eq!(all, (0..200).collect::<Vec<u8>>());
    }

    #[tokio::test]
    async fn a_far_end_that_does_not_read_stops_the_near_one() {
        let (alarm, line) = (PreciseTimer::start().unwrap(), line(Duration::ZERO, None));
        let ((mut client, near), (far, server)) = (duplex(1 << 16), duplex(1 << 16));
        let carrying = tokio::spawn(async move { carry(near, far, &line, &line, &alarm, Instant::now()).await });
        let mut taken = 0;
        let chunk = vec![1; 1 << 16];
        while taken < 4 << 20 {
            timeout(DEADLINE, client.write_all(&chunk)).await.expect("the line has capacity").unwrap();
            taken += chunk.len();
        }
        while timeout(Duration::from_millis(200), client.write_all(&chunk)).await.is_ok() {
            taken += chunk.len();
            assert!(taken < 16 << 20, "more than the capacity of the line is held");
        }
        drop(server);
        assert_eq!(timeout(DEADLINE, carrying).await.unwrap().unwrap(), Err(Broken));
    }
}
