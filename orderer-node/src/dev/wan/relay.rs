//! A TCP proxy that delays all connections to one process.
//!
//! The proxy forwards bytes without parsing them, so TLS works end to end. The kernel's TCP handshake cannot be delayed
//! from here; instead, the first bytes of a connection arrive as if the handshake had taken a round trip.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use super::alarm::PreciseTimer;
use super::line::Line;
use super::pump::{Broken, carry};

/// The emulated paths from the dialling process to the target, and back.
#[derive(Clone, Debug)]
pub(super) struct Route {
    pub(super) there: Arc<Line>,
    pub(super) back: Arc<Line>,
}

/// A delaying TCP proxy: a listener and the connections through it. Dropping it closes them.
#[derive(Debug)]
pub(super) struct Relay {
    address: SocketAddr,
    _task: AbortOnDropHandle<()>,
}

impl Relay {
    /// Listens on a port of loopback that the system chooses.
    ///
    /// # Errors
    /// No port can be bound.
    pub(super) async fn start(target: SocketAddr, route: Route, alarm: Arc<PreciseTimer>) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
        let listener = listener.context("cannot listen for an emulated link")?;
        let address = listener.local_addr().context("cannot listen for an emulated link")?;
        let task = AbortOnDropHandle::new(tokio::spawn(accept(listener, target, route, alarm)));
        Ok(Self { address, _task: task })
    }

    /// The address to dial instead of the target.
    pub(super) const fn address(&self) -> SocketAddr {
        self.address
    }
}

async fn accept(listener: TcpListener, target: SocketAddr, route: Route, alarm: Arc<PreciseTimer>) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut connections = tokio::task::JoinSet::new();
    loop {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
        let near = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((near, _)) => near,
                // Accepting fails if file descriptors run out, for example. Wait until other connections free some.
                Err(_) => {
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            },
            Some(_) = connections.join_next() => continue,
        };
        let (route, alarm) = (route.clone(), Arc::clone(&alarm));
        connections.spawn(async move {
            connect(near, target, &route, &alarm).await;
            drop(place);
        });
    }
}

async fn connect(mut near: TcpStream, target: SocketAddr, route: &Route, alarm: &PreciseTimer) {
    alarm.wait(Instant::now() + route.there.delay()).await;
    let far = TcpStream::connect(target).await;
    let heard_at = Instant::now() + route.back.delay();
    let Ok(mut far) = far else {
        alarm.wait(heard_at).await;
        reset_on_close(&near);
        return;
    };
    // Ignore errors: without TCP_NODELAY the connection is only slower.
    let _ = (near.set_nodelay(true), far.set_nodelay(true));
    let outcome: Result<_, Broken> = {
        let ((near_in, near_out), (far_in, far_out)) = (near.split(), far.split());
        let (there, back) = (&*route.there, &*route.back);
        tokio::try_join!(
            carry(near_in, far_out, there, back, alarm, heard_at + there.delay()),
            carry(far_in, near_out, back, there, alarm, heard_at),
        )
    };
    if outcome.is_err() {
        reset_on_close(&near);
        reset_on_close(&far);
    }
}

/// Makes the other end see a reset instead of an end of stream.
fn reset_on_close(stream: &TcpStream) {
    // If this fails, the other end sees an end of stream, which nodes and frontends handle like a reset.
    let _ = stream.set_zero_linger();
}

/// The most connections through one relay. Two processes need only a few.
const CONNECTIONS_MAX: usize = 256;
const ACCEPT_PAUSE: std::time::Duration = std::time::Duration::from_millis(50);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::io::ErrorKind;
    use std::time::Duration;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::timeout;

    use super::super::matrix::OneWay;
    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    async fn relay(target: SocketAddr, delay: Duration, bytes_per_s: Option<f64>) -> Relay {
        let line = || Arc::new(Line::new(OneWay { mean: delay, ..OneWay::default() }, bytes_per_s, 1));
        let route = Route { there: line(), back: line() };
        Relay::start(target, route, Arc::new(PreciseTimer::start().unwrap())).await.unwrap()
    }

    /// A connection through a relay, seen from both ends.
    async fn pair(delay: Duration, bytes_per_s: Option<f64>) -> (Relay, TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let relay = relay(listener.local_addr().unwrap(), delay, bytes_per_s).await;
        let client = TcpStream::connect(relay.address()).await.unwrap();
        let (server, _) = timeout(DEADLINE, listener.accept()).await.unwrap().unwrap();
        (relay, client, server)
    }

    /// The times of round trips on an open connection, shortest first.
    async fn round_trips(delay: Duration) -> Vec<Duration> {
        let (_relay, mut client, mut server) = pair(delay, None).await;
        let echo = tokio::spawn(async move {
            while let Ok(byte) = server.read_u8().await {
                server.write_u8(byte).await.unwrap();
            }
        });
        client.set_nodelay(true).unwrap();
        let mut trips = Vec::new();
        for number in 0..60 {
            let since = Instant::now();
            client.write_u8(number).await.unwrap();
            assert_eq!(timeout(DEADLINE, client.read_u8()).await.unwrap().unwrap(), number);
            trips.push(since.elapsed());
        }
        trips.remove(0);
        trips.sort();
        echo.abort();
        trips
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_round_trip_takes_at_least_twice_the_delay() {
        let delay = Duration::from_micros(7_300);
        let trips = round_trips(delay).await;
        assert!(trips[0] >= 2 * delay, "{trips:?}");
    }

    /// Other programs make trips late but never early, so the test checks the fastest tenth.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long tier: idle-machine"]
    async fn a_round_trip_takes_twice_the_delay_within_a_millisecond() {
        let delay = Duration::from_micros(7_300);
        let trips = round_trips(delay).await;
        assert!(trips[trips.len() / 10].abs_diff(2 * delay) < Duration::from_millis(1), "{trips:?}");
    }

    #[tokio::test]
    async fn the_first_bytes_come_after_a_round_trip_and_their_own_delay() {
        let delay = Duration::from_millis(30);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let relay = relay(listener.local_addr().unwrap(), delay, None).await;
        let since = Instant::now();
        let mut client = TcpStream::connect(relay.address()).await.unwrap();
        client.write_u8(1).await.unwrap();
        let (mut server, _) = timeout(DEADLINE, listener.accept()).await.unwrap().unwrap();
        assert!(since.elapsed() >= delay);
        timeout(DEADLINE, server.read_u8()).await.unwrap().unwrap();
        assert!(since.elapsed() >= 3 * delay);
    }

    #[tokio::test]
    async fn bandwidth_is_bounded_over_both_directions_apart() {
        let (_relay, mut client, mut server) = pair(Duration::from_millis(1), Some(1e6)).await;
        let since = Instant::now();
        let sending = tokio::spawn(async move {
            client.write_all(&vec![1; 200_000]).await.unwrap();
            client
        });
        timeout(DEADLINE, server.read_exact(&mut vec![0; 200_000])).await.unwrap().unwrap();
        assert!(since.elapsed() >= Duration::from_millis(200), "{:?}", since.elapsed());
        drop(timeout(DEADLINE, sending).await.unwrap().unwrap());
    }

    #[tokio::test]
    async fn one_side_may_end_and_go_on_listening() {
        let (_relay, mut client, mut server) = pair(Duration::from_millis(2), None).await;
        client.write_all(b"question").await.unwrap();
        client.shutdown().await.unwrap();
        let mut question = Vec::new();
        timeout(DEADLINE, server.read_to_end(&mut question)).await.unwrap().unwrap();
        server.write_all(b"answer").await.unwrap();
        drop(server);
        let mut answer = Vec::new();
        timeout(DEADLINE, client.read_to_end(&mut answer)).await.unwrap().unwrap();
        assert_eq!((&question[..], &answer[..]), (&b"question"[..], &b"answer"[..]));
    }

    #[tokio::test]
    async fn a_reset_is_passed_on_after_the_delay() {
        let delay = Duration::from_millis(30);
        let (_relay, mut client, server) = pair(delay, None).await;
        let since = Instant::now();
        server.set_zero_linger().unwrap();
        drop(server);
        assert_eq!(timeout(DEADLINE, client.read_u8()).await.unwrap().unwrap_err().kind(), ErrorKind::ConnectionReset);
        assert!(since.elapsed() >= delay);
    }

    #[tokio::test]
    async fn who_dials_a_process_that_is_not_there_is_refused_after_a_round_trip() {
        // Bound without listening, so that no other test gets the port.
        let gone = tokio::net::TcpSocket::new_v4().unwrap();
        gone.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let delay = Duration::from_millis(20);
        let relay = relay(gone.local_addr().unwrap(), delay, None).await;
        let since = Instant::now();
        let mut client = TcpStream::connect(relay.address()).await.unwrap();
        assert_eq!(timeout(DEADLINE, client.read_u8()).await.unwrap().unwrap_err().kind(), ErrorKind::ConnectionReset);
        assert!(since.elapsed() >= 2 * delay);
    }
}
