//! Real peers get their blocks from two standalone frontends alone, while everything behind those changes.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_channel::authoring::edit::set_endpoints;
use fabric_channel::config_tree::ConfigTree;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use integration::binary::frontend_shim;
use integration::client::broadcast;
use integration::fabric::{FabricNetwork, Peer};
use integration::machine::ports::free_ports;
use integration::process::{Process, assert_no_panic, read_log, tail};
use integration::settings::{self, SETTINGS_FILE};
use integration::site::wait_until;
use nix::sys::signal::Signal;
use orderer_node::client::{Endpoint, EnvelopeFactory};
use prost::Message as _;
use serde_json::json;

use super::osnadmin::Osnadmin;
use super::release::{Fabric, Release};
use crate::admin::{join, try_get};
use crate::channels::renewal::renew_tls_key;
use crate::faults::small_disk::SmallDisk;
use crate::orderers::{CHANNEL, Orderers, user_of};
use crate::out_of_service::with_tree;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: idle-machine"]
async fn peers_of_v3_behind_two_frontends_never_stall_for_long() {
    let Some(fabric) = Fabric::v3(WHAT) else { return };
    peers_never_stall_for_long(&fabric).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: idle-machine"]
async fn peers_of_v2_5_behind_two_frontends_never_stall_for_long() {
    let Some(fabric) = Fabric::v2_5(WHAT) else { return };
    peers_never_stall_for_long(&fabric).await;
}

async fn peers_never_stall_for_long(fabric: &Fabric) {
    let mut orderers = Orderers::start_with_new_keys(fabric).await;
    let [Some(first), Some(second)] = [9, 10].map(|keys| Frontend::prepare(&orderers, keys)) else { return };
    let mut frontends = [first, second];
    let mut tree = tree_of(&orderers.genesis);
    set_endpoints(&mut tree, "OrdererOrg", &frontends.each_ref().map(Frontend::address)).unwrap();
    orderers.genesis = with_tree(Block::decode(orderers.genesis.clone()).unwrap(), tree);
    join_nodes(fabric, &orderers, 1..=4, CHANNEL, &orderers.genesis);
    for frontend in &mut frontends {
        frontend.start().await;
        assert_eq!(join(frontend.admin(), &orderers.genesis).await.status, 201);
    }
    let peers = [false, true].map(|over_socket| start_peer(fabric, &orderers, &frontends, over_socket));
    for frontend in &frontends {
        frontend.serves().await;
    }
    for peer in &peers {
        peer.join(CHANNEL).await.unwrap();
    }

    let (user, sockets) = (user_of(&orderers.keys.user()), frontends.each_ref().map(Frontend::socket));
    let sending = tokio::spawn(async move {
        for socket in sockets.iter().cycle() {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let endpoint = Endpoint::unix(socket);
            let sending = broadcast(&endpoint, [user.transaction_of_size(10)]);
            drop(tokio::time::timeout(Duration::from_secs(1), sending).await);
        }
    });
    let mut stalls = Default::default();
    tokio::select! {
        () = watch(&peers, &mut stalls) => {}
        () = operate(fabric, &mut orderers, &mut frontends, &peers) => {}
    }
    sending.abort();
    println!("{:?}: the longest stalls over TCP and over the socket: {stalls:.1?}", fabric.release);
    assert_eq!(peers.each_ref().map(|peer| peer.log().contains("orderer-address=unix://")), [false, true]);
    for peer in &peers {
        peer.commits(0..=0).await.unwrap();
    }
}

async fn operate(fabric: &Fabric, orderers: &mut Orderers, frontends: &mut [Frontend; 2], peers: &[Peer; 2]) {
    advance(peers, 3).await;
    for old in 1..=4 {
        replace_consenter(fabric, orderers, old, old + 4).await;
        advance(peers, 3).await;
    }
    for id in 5..=8 {
        renew_keys(fabric, orderers, id).await;
        advance(peers, 3).await;
    }

    // The second frontend falls behind the first block of every node.
    let newest_config = orderers.config_block(5).await.unwrap();
    frontends[1].process.take().unwrap().kill().unwrap();
    advance(peers, 10).await;
    let first = orderers.blocks(5).await.unwrap().len() - 5;
    for id in 5..=8 {
        orderers.stop(id, Signal::SIGTERM).await;
        orderers.drop_below(id, first);
        orderers.start_again(id).await;
        orderers.wait_until_ready(id).await;
    }
    frontends[1].start().await;
    frontends[1].serves().await;

    add_channel(fabric, orderers, frontends, peers, &newest_config).await;
    // One of the two is the source of each peer.
    for frontend in frontends {
        frontend.disk.fill();
        advance(peers, 20).await;
        frontend.disk.free_space();
        frontend.serves().await;
    }
    advance(peers, 3).await;
}

async fn replace_consenter(fabric: &Fabric, orderers: &mut Orderers, old: u16, new: u16) {
    orderers.start_again(new).await;
    join_nodes(fabric, orderers, new..=new, CHANNEL, &orderers.config_block(old).await.unwrap());
    orderers.wait_until_ready(new).await;
    let (id, described) = (new.to_string(), orderers.described(new, new));
    let flags = described.chunks(2).filter(|flag| fabric.release == Release::V3 || !ONLY_BFT.contains(&&*flag[0]));
    let mut addition = vec!["consenter", "add"];
    addition.extend(["--id", &id].into_iter().filter(|_| fabric.release == Release::V3));
    addition.extend(flags.flatten().map(String::as_str));
    let block = orderers.change(old, &addition).await;
    orderers.wait_for_config(new, &block).await;
    orderers.wait_until_ready(new).await;
    orderers.change(new, &["consenter", "remove", "--at", &orderers.address(old)]).await;
    for id in old + 1..=new {
        orderers.wait_until_ready(id).await;
    }
    orderers.stop(old, Signal::SIGTERM).await;
}

/// On type BFT every other node gets its key without an update.
async fn renew_keys(fabric: &Fabric, orderers: &mut Orderers, id: u16) {
    renew_tls_key(&orderers.keys, id);
    if fabric.release == Release::V2_5 || id.is_multiple_of(2) {
        let certificate = orderers.keys.orderer(id.into()).join("tls/server.crt").display().to_string();
        let (address, other) = (orderers.address(id), if id == 5 { 6 } else { 5 });
        let wish =
            ["consenter", "replace", "--at", &address, "--client-tls", &certificate, "--server-tls", &certificate];
        let block = orderers.change(other, &wish).await;
        for other in (5..=8).filter(|other| *other != id) {
            orderers.wait_for_config(other, &block).await;
        }
    }
    orderers.stop(id, Signal::SIGTERM).await;
    orderers.start_again(id).await;
    orderers.wait_until_ready(id).await;
}

async fn add_channel(fabric: &Fabric, orderers: &Orderers, frontends: &[Frontend; 2], peers: &[Peer; 2], like: &[u8]) {
    let tree = ConfigTree { sequence: 0, ..tree_of(like) };
    let genesis = with_tree(Block::decode(orderers.genesis_of(ADDED)).unwrap(), tree);
    join_nodes(fabric, orderers, 5..=8, ADDED, &genesis);
    for frontend in frontends {
        assert_eq!(join(frontend.admin(), &genesis).await.status, 201);
        frontend.serves().await;
    }
    let (msp, msp_id) = orderers.keys.user();
    let user = EnvelopeFactory::load(ChannelId::new(ADDED).unwrap(), &msp, msp_id).unwrap();
    broadcast(&Endpoint::unix(&frontends[1].socket()), [user.transaction_of_size(10)]).await.unwrap();
    for peer in peers {
        peer.join(ADDED).await.unwrap();
        let has_block = async || Ok(peer.log().contains(&format!("[{ADDED}] Committed block [1]")));
        wait_until("a peer has a block of the added channel", has_block).await.unwrap();
    }
}

/// Notes the longest time for which each peer has committed nothing. Ends only by failing.
async fn watch(peers: &[Peer; 2], longest: &mut [Duration; 2]) {
    let mut seen = [(0, Instant::now()); 2];
    loop {
        tokio::time::sleep(Duration::from_millis(500)).await;
        for (at, peer) in peers.iter().enumerate() {
            let (height, stall) = (committed(peer), seen[at].1.elapsed());
            longest[at] = longest[at].max(stall);
            assert!(stall < STALL_MAX, "peer {at} has stalled for {stall:?}:\n{}", tail(&peer.log(), 30));
            if height > seen[at].0 {
                seen[at] = (height, Instant::now());
            }
        }
    }
}

/// Waits until both peers have so many blocks more than either has now. [`watch`] is its deadline.
async fn advance(peers: &[Peer; 2], blocks: usize) {
    let wanted = committed(&peers[0]).max(committed(&peers[1])) + blocks;
    while peers.iter().any(|peer| committed(peer) < wanted) {
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn committed(peer: &Peer) -> usize {
    peer.log().matches(&format!("[{CHANNEL}] Committed block")).count()
}

fn start_peer(fabric: &Fabric, orderers: &Orderers, frontends: &[Frontend; 2], over_socket: bool) -> Peer {
    let folder = PathBuf::from(orderers.file(if over_socket { "over-socket" } else { "over-tcp" }));
    let network =
        FabricNetwork { folder: folder.clone(), orderers: vec![frontends[0].address()], ..orderers.for_fabric() };
    let mut peer = Peer::start(&fabric.programs, network, free_ports(3).unwrap()).unwrap();
    if over_socket {
        let authority = orderers.keys.tls_authority();
        let overrides = frontends.each_ref().map(|it| {
            let (from, to) = (it.address(), it.folder.join("tls.sock"));
            format!("{{from: '{from}', to: 'unix://{}', caCertsFile: {}}}", to.display(), authority.display())
        });
        peer.stop().unwrap();
        let (file, key) = (folder.join("peer/core.yaml"), "deliveryclient: {");
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text.replace(key, &format!("{key}addressOverrides: [{}], ", overrides.join(", ")))).unwrap();
        peer.start_again().unwrap();
    }
    peer
}

fn join_nodes(fabric: &Fabric, orderers: &Orderers, ids: impl Iterator<Item = u16>, channel: &str, block: &[u8]) {
    let (osnadmin, file) = (Osnadmin::new(&fabric.programs, orderers), orderers.file("join.block"));
    fs::write(&file, block).unwrap();
    for id in ids {
        let said = osnadmin.run(id, &["join", "--channelID", channel, "--config-block", &file]);
        assert!(said.starts_with("Status: 201"), "{said}");
    }
}

fn tree_of(block: &[u8]) -> ConfigTree {
    ChannelConfig::from_block(&Block::decode(Bytes::copy_from_slice(block)).unwrap()).unwrap().bundle().tree().clone()
}

/// A frontend with keys and a small disk of its own, and no channel in its file.
struct Frontend {
    process: Option<Process>,
    disk: SmallDisk,
    folder: PathBuf,
    /// For clients; then those of `osnadmin` and of operations.
    port: u16,
}

impl Frontend {
    fn prepare(orderers: &Orderers, keys: u32) -> Option<Self> {
        let (folder, port) = (PathBuf::from(orderers.file(&format!("f{keys}"))), free_ports(3).unwrap());
        fs::create_dir_all(folder.join("data")).unwrap();
        let keys = orderers.keys.orderer(keys);
        let (mut file, tls) = (settings::on_loopback(port, &keys), settings::tls_of(&keys));
        let listeners = [
            json!({"Address": format!("127.0.0.1:{port}"), "TLS": tls}),
            json!({"Socket": "tls.sock", "TLS": tls}),
            json!({"Socket": "plain.sock"}),
        ];
        file.set("BFT.Listeners", listeners)
            .set("Admin.ListenAddress", format!("127.0.0.1:{}", port + 1))
            .set("Operations.ListenAddress", format!("127.0.0.1:{}", port + 2));
        settings::write(&folder.join(SETTINGS_FILE), &file).unwrap();
        Some(Self { process: None, disk: SmallDisk::over(&folder.join("data"), DISK_BYTES)?, folder, port })
    }

    async fn start(&mut self) {
        let command = self.disk.command(&frontend_shim().unwrap());
        let (file, log) = (self.folder.join(SETTINGS_FILE), self.folder.join("log"));
        self.process = Some(Process::start_with_settings("frontend-shim", command, &file, &log).unwrap());
        wait_until("a frontend listens", async || Ok(try_get(self.admin(), "/").await.is_some())).await.unwrap();
    }

    /// Its disk is too small for `/readyz`.
    async fn serves(&self) {
        let serves = async || {
            let Some(status) = try_get(self.port + 2, "/status.json").await else { return Ok(false) };
            let channels = status.json()["sections"]["service"].as_array().cloned().unwrap_or_default();
            Ok(!channels.is_empty() && channels.iter().all(|channel| channel["state"] == "serving"))
        };
        let waited = wait_until("a frontend serves", serves).await;
        assert!(waited.is_ok(), "{}", self.process.as_ref().unwrap().log_tail());
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    const fn admin(&self) -> u16 {
        self.port + 1
    }

    fn socket(&self) -> PathBuf {
        self.folder.join("plain.sock")
    }
}

impl Drop for Frontend {
    fn drop(&mut self) {
        assert_no_panic(&format!("the frontend at {}", self.address()), &read_log(&self.folder.join("log")));
    }
}

const WHAT: &str = "real peers behind standalone frontends";
const ADDED: &str = "added";
const ONLY_BFT: [&str; 2] = ["--msp-id", "--identity"];
const DISK_BYTES: u64 = 64 << 20;
const STALL_MAX: Duration = Duration::from_secs(30);
