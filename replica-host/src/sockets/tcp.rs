//! TCP sockets with the defaults of Go's `net`, on which deployments of Fabric rely.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::descriptors;
use super::resolver::resolve;

/// Binds and listens on `address`, and returns the address with its real port. `0.0.0.0` includes IPv6 where the
/// machine has that.
pub async fn listen(address: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    // Retry for a while if the port is in use: a process that was just killed keeps its ports until its last thread has
    // ended.
    for _ in 0..BIND_RETRIES {
        match bind(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => tokio::time::sleep(BIND_PAUSE).await,
            outcome => return outcome,
        }
    }
    bind(address)
}

fn bind(address: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let dual_stack = SocketAddr::from((Ipv6Addr::UNSPECIFIED, address.port()));
    let listener = match (address.ip() == Ipv4Addr::UNSPECIFIED).then(|| bind_exactly(dual_stack)) {
        Some(Ok(listener)) => listener,
        _ => bind_exactly(address)?,
    };
    let mut bound = address;
    bound.set_port(listener.local_addr()?.port());
    Ok((listener, bound))
}

/// Binds exactly this address, with a large backlog: tokio's default is 128, and all peers reconnect at once after a
/// restart.
fn bind_exactly(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.is_ipv6() {
        SockRef::from(&socket).set_only_v6(false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Accepts the next connection. An IPv4 client gets its IPv4 address even on an IPv6 listener, because limits are
/// counted by host.
pub async fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (stream, mut peer) = descriptors::admit(listener.accept().await)?;
    peer.set_ip(peer.ip().to_canonical());
    Ok((prepared(stream), peer))
}

/// Connects to the first address of `host:port` that answers. The caller bounds the time.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    first_to_answer(resolve(address).await?.into_iter().map(TcpStream::connect)).await.map(prepared)
}

/// Returns the first attempt that succeeds. Each attempt begins when the one before has failed, or has had a head start
/// (RFC 8305).
pub(crate) async fn first_to_answer<T>(
    mut attempts: impl Iterator<Item: Future<Output = io::Result<T>>>,
) -> io::Result<T> {
    let (mut running, mut first_error) = (FuturesUnordered::new(), None);
    loop {
        running.extend(attempts.next());
        match tokio::time::timeout(HEAD_START, running.next()).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(Some(Err(error))) => first_error = first_error.or(Some(error)),
            Ok(None) => return Err(first_error.unwrap_or_else(|| io::Error::other("the name has no address"))),
            Err(_) => {}
        }
    }
}

/// Turns Nagle's algorithm off, because the protocols above do their own coalescing, and keepalive on, which finds a
/// dead peer and keeps an idle flow known to a NAT.
pub(crate) fn prepared(stream: TcpStream) -> TcpStream {
    if let Err(error) = stream.set_nodelay(true).and_then(|()| SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE)) {
        tracing::debug!(%error, "cannot set the options of a connection");
    }
    stream
}

/// TCP keepalive with Fabric's timing: the first probe after 15 s, then 20 s of waiting for an answer.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(15)).with_interval(Duration::from_secs(5)).with_retries(4);

const BIND_RETRIES: u32 = 20;
const BIND_PAUSE: Duration = Duration::from_millis(100);

const HEAD_START: Duration = Duration::from_millis(300);

/// The listen backlog: the most that Linux allows by default.
const BACKLOG: u32 = 4096;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    #[tokio::test]
    async fn all_interfaces_include_ipv6_and_both_ends_probe_an_idle_connection() {
        let (listener, bound) = listen((Ipv4Addr::UNSPECIFIED, 0).into()).await.unwrap();
        assert_eq!(bound.ip(), Ipv4Addr::UNSPECIFIED);
        let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).await.is_ok();
        for host in
            [IpAddr::from(Ipv4Addr::LOCALHOST)].into_iter().chain(has_ipv6.then_some(Ipv6Addr::LOCALHOST.into()))
        {
            let near = connect(&SocketAddr::new(host, bound.port()).to_string()).await.unwrap();
            let (far, peer) = accept(&listener).await.unwrap();
            assert_eq!(peer.ip(), host);
            assert_eq!([near, far].map(|end| SockRef::from(&end).keepalive().unwrap()), [true; 2]);
        }
    }

    #[tokio::test]
    async fn a_listener_on_one_address_holds_a_burst_of_connections() {
        let allowed =
            std::fs::read_to_string("/proc/sys/net/core/somaxconn").ok().and_then(|it| it.trim().parse().ok());
        let (_listener, address) = listen((Ipv4Addr::LOCALHOST, 0).into()).await.unwrap();
        // A connection stays in the queue after its client has closed it.
        for _ in 0..allowed.unwrap_or(128).min(300) {
            std::net::TcpStream::connect_timeout(&address, Duration::from_secs(10)).unwrap();
        }
    }

    #[tokio::test]
    async fn a_port_that_is_about_to_be_free_is_waited_for() {
        let (dying, address) = listen((Ipv4Addr::LOCALHOST, 0).into()).await.unwrap();
        let mut next = std::pin::pin!(listen(address));
        assert!(futures::FutureExt::now_or_never(&mut next).is_none());
        drop(dying);
        assert_eq!(next.await.unwrap().1, address);
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_is_silent_or_refuses_hides_no_other() {
        let attempt = async |(seconds, answer): (u64, Result<u8, &'static str>)| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            answer.map_err(io::Error::other)
        };
        let first = |answers: [_; 3]| first_to_answer(answers.into_iter().map(attempt));
        assert_eq!(first([(100, Ok(1)), (0, Err("refused")), (1, Ok(3))]).await.unwrap(), 3);
        assert_eq!(first([(2, Ok(1)), (0, Err("refused")), (100, Ok(3))]).await.unwrap(), 1);
        assert_eq!(first([(0, Err("a")), (9, Err("b")), (0, Err("c"))]).await.unwrap_err().to_string(), "a");
    }
}
