//! A client whose link to the member is slow.

use std::net::SocketAddr;
use std::time::Duration;

use replicated_service::Node;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::world::{Log, World, number};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn an_operation_is_executed_although_its_upload_takes_half_a_minute() {
    let mut world = World::unstarted(1, |membership| membership);
    let relay = TcpListener::bind(&world.group.membership().members()[0].address).await.unwrap();
    let behind = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    world.nodes.insert(1, Node::start(world.group.node(1).unwrap().listen(behind), Log::default()).await.unwrap());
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
