//! A client whose link to the member is slow, or lost unnoticed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use replicated_service::{BoxFuture, Bytes, Caller, Direct, Node, PublicKey};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::world::{Log, World, number, until};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn an_operation_is_executed_although_its_upload_takes_half_a_minute() {
    let mut world = World::unstarted(1, |membership| membership);
    let relay = TcpListener::bind(&world.group.membership().members()[0].address).await.unwrap();
    let config = world.group.node(1).unwrap().listen(([127, 0, 0, 1], 0).into());
    world.nodes.insert(1, Node::start(config, Log::default()).await.unwrap());
    let behind = world.nodes[&1].address();
    tokio::spawn(async move {
        while let Ok((client, _)) = relay.accept().await {
            tokio::spawn(throttle(client, behind));
        }
    });
    assert_eq!(number(&world.client().await.invoke(vec![7; 3 << 20]).await.unwrap()), 1);
    world.end().await;
}

/// Passes on at most 100 KiB a second towards the member.
async fn throttle(mut client: TcpStream, member: SocketAddr) -> std::io::Result<()> {
    let mut member = TcpStream::connect(member).await?;
    let ((mut from_client, mut to_client), (mut from_member, mut to_member)) = (client.split(), member.split());
    let uploading = async {
        let mut piece = vec![0; 10 << 10];
        while let bytes @ 1.. = from_client.read(&mut piece).await? {
            to_member.write_all(&piece[..bytes]).await?;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    };
    tokio::select! {
        ended = uploading => ended,
        ended = tokio::io::copy(&mut from_member, &mut to_client) => ended.map(drop),
    }
}

/// The service hears of the end before the next connection's work begins, and not minutes into it.
#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_waits_to_write_ends_when_its_client_connects_again() {
    let mut world = World::unstarted(1, |membership| membership);
    let relay = TcpListener::bind(&world.group.membership().members()[0].address).await.unwrap();
    let (answered, ended) = (watch::Sender::new(0), Arc::new(AtomicUsize::new(0)));
    let handler = Verbose { answered: answered.clone(), ended: Arc::clone(&ended) };
    let config = world.group.node(1).unwrap().listen(([127, 0, 0, 1], 0).into()).direct(handler);
    world.nodes.insert(1, Node::start(config, Log::default()).await.unwrap());
    let behind = world.nodes[&1].address();
    tokio::spawn(async move {
        while let Ok((client, _)) = relay.accept().await {
            tokio::spawn(forget_flow(client, behind, answered.subscribe()));
        }
    });
    let client = world.client().await;
    let before = ended.load(Ordering::Relaxed);
    drop(join_all((0..ANSWERS).map(|_| client.ask(1, ""))).await);
    let ending = until("the first connection has ended", || ended.load(Ordering::Relaxed) > before);
    // Silence alone ends it after two minutes.
    tokio::time::timeout(Duration::from_secs(60), ending).await.unwrap();
    assert_eq!(client.invoke("x").await.unwrap(), "1");
    world.end().await;
}

/// How many answers the member sends. Each is larger than the buffers of a socket.
const ANSWERS: usize = 2;

struct Verbose {
    answered: watch::Sender<usize>,
    ended: Arc<AtomicUsize>,
}

impl Direct for Verbose {
    fn answer(&self, _: PublicKey, _: Caller, _: Bytes) -> BoxFuture<'static, Bytes> {
        self.answered.send_modify(|count| *count += 1);
        Box::pin(async { vec![7; 12 << 20].into() })
    }

    fn on_disconnected(&self, _: PublicKey, _: Caller) {
        self.ended.fetch_add(1, Ordering::Relaxed);
    }
}

/// Takes nothing from the member once that answers, and then closes only the client's side. Later flows are left alone.
async fn forget_flow(mut client: TcpStream, member: SocketAddr, mut answered: watch::Receiver<usize>) {
    let mut member = TcpStream::connect(member).await.unwrap();
    if *answered.borrow() > 0 {
        return drop(tokio::io::copy_bidirectional(&mut client, &mut member).await);
    }
    let ((mut from_client, mut to_client), (mut from_member, mut to_member)) = (client.split(), member.split());
    let downloading = async {
        tokio::select! {
            _ = tokio::io::copy(&mut from_member, &mut to_client) => {}
            _ = answered.changed() => {}
        }
        answered.wait_for(|count| *count == ANSWERS).await.is_ok()
    };
    tokio::select! {
        _ = tokio::io::copy(&mut from_client, &mut to_member) => return,
        _ = downloading => {}
    }
    // Until the member waits to write.
    tokio::time::sleep(Duration::from_millis(500)).await;
    drop(client);
    std::future::pending().await
}
