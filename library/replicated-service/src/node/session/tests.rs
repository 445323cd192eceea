//! What the connections of clients hold at a member whose service takes no job.
#![allow(clippy::unwrap_used)]

use std::assert_matches;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use replica_host::net::listener::FRONTEND_PLACES;
use replica_host::work_pool::CLIENT_BYTES_MAX;
use service_protocol::identity::{Caller, Peer};
use service_protocol::membership::{Member, Membership};
use service_protocol::message::{ToClient, ToMember};
use service_protocol::service::{At, BadState, Service, State, Storage};
use tempfile::TempDir;
use tokio::sync::{Mutex, oneshot};
use tokio::time::{sleep, timeout};

use crate::key::SecretKey;
use crate::link::{Link, frame};
use crate::node::Node;
use crate::node::execution::Job;
use crate::node_config::NodeConfig;

/// A service whose snapshots and fills wait while the test holds the lock.
struct Gated(Arc<Mutex<()>>);

impl Service for Gated {
    fn execute(&mut self, operation: Bytes, _: &At<'_>) -> Bytes {
        operation
    }

    fn query(&self, operation: Bytes) -> Bytes {
        operation
    }

    fn snapshot(&self) -> State {
        drop(self.0.blocking_lock());
        State::default()
    }

    fn restore(&mut self, _: State) -> Result<(), BadState> {
        Ok(())
    }

    fn storage(&mut self) -> Option<&mut dyn Storage> {
        Some(self)
    }
}

impl Storage for Gated {
    fn version(&self) -> u64 {
        0
    }

    fn version_of(&self, _: &State) -> u64 {
        drop(self.0.blocking_lock());
        0
    }

    fn copy(&mut self, _: u64) -> io::Result<Box<dyn Read + Send>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn replace(&mut self, _: &mut dyn Read) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// The only member of a service, and the key of its client.
struct Lone {
    node: Node,
    member: Member,
    user: SecretKey,
    gate: Arc<Mutex<()>>,
    _folder: TempDir,
}

impl Lone {
    async fn start() -> Self {
        let [key, user] = [(); 2].map(|()| SecretKey::generate().unwrap());
        let (folder, gate, public) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(())), key.public());
        // Nobody dials this address.
        let membership = Membership::builder("test").member(1, "127.0.0.1:1", public).client(user.public());
        let config = NodeConfig::new(membership.build().unwrap(), key, folder.path().join("member"));
        let config = config.listen("127.0.0.1:0".parse().unwrap());
        let node = Node::start(config, Gated(Arc::clone(&gate))).await.unwrap();
        let mut member = node.membership().members()[0].clone();
        member.address = node.address().to_string();
        Self { node, member, user, gate, _folder: folder }
    }
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let waiting = async {
        while !holds() {
            sleep(Duration::from_millis(2)).await;
        }
    };
    assert!(timeout(Duration::from_secs(60), waiting).await.is_ok(), "it never came to hold that {what}");
}

#[tokio::test]
async fn a_client_that_keeps_reconnecting_without_quota_leaves_no_more_sessions_than_it_has_places() {
    let lone = Lone::start().await;
    let (host, places) = (&lone.node.shared.host, FRONTEND_PLACES.per_client_max);
    let work = host.client_pool.client(lone.user.0.identity.spki().unwrap());
    let _all_quota = work.room(CLIENT_BYTES_MAX).await.unwrap();
    let peer = |number: usize| Peer { caller: Caller([number as u8; 32]), client: lone.user.public() };
    let peers: Vec<Peer> = (0..places + 16).map(peer).collect();
    for peer in &peers {
        let mut link = Link::dial(&lone.member, &lone.user, peer.caller).await.unwrap();
        link.writer.write_frame(frame(&ToMember::Ping { membership: 0, awaited: None }.encode())).await.unwrap();
        link.writer.flush().await.unwrap();
        until("its session has begun", || host.peers.has(*peer)).await;
    }
    let sessions = || peers.iter().filter(|peer| host.peers.has(**peer)).count();
    until("the sessions without a place have ended", || sessions() <= places).await;
    lone.node.stop().await;
}

#[tokio::test]
async fn a_read_counts_against_its_key_until_the_service_takes_it_even_if_the_key_disconnects() {
    let lone = Lone::start().await;
    until("it serves", || lone.node.is_serving()).await;
    let (host, closed) = (&lone.node.shared.host, lone.gate.lock().await);
    host.execution.send(Job::Image(oneshot::channel().0));
    let peer = Peer { caller: Caller([1; 32]), client: lone.user.public() };
    let mut link = Link::dial(&lone.member, &lone.user, peer.caller).await.unwrap();
    // The first status follows the read of the first ping.
    link.ask(&ToMember::Ping { membership: 0, awaited: Some(1) }).await.unwrap();
    drop(link);
    until("its session has ended", || !host.peers.has(peer)).await;

    let work = host.client_pool.client(lone.user.0.identity.spki().unwrap());
    assert!(work.room(CLIENT_BYTES_MAX).now_or_never().is_none(), "its next connection gets a whole new quota");
    drop(closed);
    assert!(timeout(Duration::from_secs(60), work.room(CLIENT_BYTES_MAX)).await.unwrap().is_some());
    lone.node.stop().await;
}

#[tokio::test]
async fn a_member_that_is_filled_answers_any_number_of_pings_and_declines_queries() {
    let lone = Lone::start().await;
    let (execution, closed) = (&lone.node.shared.host.execution, lone.gate.lock().await);
    // As in a fill, the thread stays in one job.
    execution.send(Job::Image(oneshot::channel().0));
    execution.progress.is_filling.send_replace(true);
    let mut link = Link::visit(&lone.member, &lone.user).await.unwrap();
    // A key has quota for 512 small messages.
    for number in 1..=600 {
        link.ask(&ToMember::Ping { membership: 0, awaited: Some(number) }).await.unwrap();
    }
    let mut answer = link.ask(&ToMember::Query { membership: 0, id: 1, operation: Bytes::new() }).await.unwrap();
    let answering = async {
        while matches!(answer, ToClient::Status(_)) {
            answer = link.incoming.next().await.unwrap();
        }
    };
    timeout(Duration::from_secs(60), answering).await.unwrap();
    assert_eq!(answer, ToClient::Answer { id: 1, result: None });
    drop(closed);
    lone.node.stop().await;
}

#[tokio::test]
async fn a_running_member_tells_its_clients_that_it_does_not_serve_while_it_is_filled() {
    let lone = Lone::start().await;
    let execution = &lone.node.shared.host.execution;
    let image = execution.ask(Job::Image).await.unwrap();
    let reading = || execution.progress.reading.load(Ordering::Relaxed);
    let before = reading();
    until("it serves another state than the image's", || reading() != before && lone.node.is_serving()).await;
    let mut link = Link::visit(&lone.member, &lone.user).await.unwrap();
    let told = link.ask(&ToMember::Ping { membership: 0, awaited: None }).await.unwrap();
    assert_matches!(told, ToClient::Status(status) if status.is_serving);

    let closed = lone.gate.lock().await;
    execution.send(Job::Restore(image, None));
    until("the fill has begun", || lone.node.status().is_filling).await;
    assert!(!lone.node.is_serving());
    // The member closes a silent connection, which bounds this wait.
    while !matches!(link.incoming.next().await.unwrap(), ToClient::Status(status) if !status.is_serving) {}
    drop(closed);
    until("it serves again", || lone.node.is_serving()).await;
    lone.node.stop().await;
}
