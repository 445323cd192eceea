//! Standalone frontends that miss changes of the nodes, or cannot advance.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use block_store::ledger::Ledger;
use fabric_proto::common::{Block, Status};
use integration::binary::frontend_shim;
use integration::client::{answer, blocks, broadcast};
use integration::machine::ports::free_ports;
use integration::settings::tls_of;
use integration::site::wait_until;
use integration::standalone::StandaloneFrontend;
use nix::sys::signal::Signal;
use orderer_node::client::{DeliverClient, Endpoint, Seek};
use prost::Message as _;
use serde_json::json;
use tokio::net::{TcpListener, UnixStream};

use super::{UNAVAILABLE, end_of};
use crate::admin::{delete, get, join, try_get};
use crate::channels::renewal::expire_tls;
use crate::orderers::{CHANNEL, EMBEDDED_FRONTEND, Orderers};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_frontend_catches_up_after_new_tls_keys_and_behind_pruned_nodes() {
    let mut orderers = four_nodes().await;
    let mut frontend = frontend_of(&orderers, &orderers.genesis);
    frontend.kill().unwrap();
    for id in [1, 2] {
        let tls = |whose: u16| orderers.keys.orderer(whose.into()).join("tls");
        let (old, new) = (tls(id), tls(id + 4));
        let certificate = new.join("server.crt").display().to_string();
        let keys = ["--client-tls", &certificate, "--server-tls", &certificate];
        let config =
            orderers.change(id, &[&["consenter", "replace", "--id", &id.to_string()], &keys[..]].concat()).await;
        for other in 1..=4 {
            orderers.wait_for_config(other, &config).await;
        }
        orderers.stop(id, Signal::SIGTERM).await;
        for name in ["server.crt", "server.key"] {
            fs::copy(new.join(name), old.join(name)).unwrap();
        }
        orderers.start_again(id).await;
        orderers.wait_until_ready(id).await;
    }
    frontend.restart().unwrap();
    let mut sent = vec![order_through(&frontend, &orderers).await];
    drop(frontend);

    sent.extend(orderers.order(1, 2).await);
    let height = orderers.check_chain(&sent).await;
    for id in 1..=4 {
        orderers.stop(id, Signal::SIGTERM).await;
        orderers.drop_below(id, height as usize - 1);
        orderers.start_again(id).await;
        orderers.wait_until_ready(id).await;
    }
    let late = frontend_of(&orderers, &orderers.genesis);
    order_through(&late, &orderers).await;
    assert_eq!(late.status().await.unwrap().sections["pruned"][0]["first_block"], height - 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_fast_forward_to_a_later_join_block_saves_the_blocks_that_all_others_have_pruned() {
    let mut orderers = four_nodes().await;
    let mut frontend = frontend_of(&orderers, &orderers.genesis);
    let mut sent = vec![order_through(&frontend, &orderers).await];
    frontend.kill().unwrap();
    // A pruned ledger keeps the block before a config block, so a gap needs more than one.
    for _ in 0..3 {
        sent.extend(orderers.order(1, 1).await);
        orderers.check_chain(&sent).await;
    }
    let config = orderers.change(1, &["batch-size", "--preferred-bytes", "100000"]).await;
    sent.extend(orderers.order(1, 1).await);
    let height = orderers.check_chain(&sent).await;
    for id in 1..=4 {
        orderers.stop(id, Signal::SIGTERM).await;
        orderers.drop_below(id, height as usize - 1);
        orderers.start_again(id).await;
        orderers.wait_until_ready(id).await;
    }
    fs::write(frontend.file("genesis.block"), config).unwrap();
    frontend.restart().unwrap();
    wait_until("it has caught up", async || Ok(frontend.height().await >= height)).await.unwrap();
    let saved = fs::read(frontend.file(&format!("data/frontend/skipped/{CHANNEL}/1.block"))).unwrap();
    assert_eq!(Block::decode(&saved[..]).unwrap().entries(), &sent[..1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frontend_with_half_of_its_nodes_says_so_and_sends_clients_and_readers_away() {
    let orderers = four_nodes().await;
    let (mut frontend, nowhere) = (frontend_of(&orderers, &orderers.genesis), free_ports(1).unwrap());
    let detour = |id| format!("{}=127.0.0.1:{nowhere}", orderers.address(id));
    reconfigure(&mut frontend, "BFT.AddressOverrides", [detour(3), detour(4)]);
    let height = orderers.check_chain(&orderers.order(1, 1).await).await;
    wait_until("it has pulled the block", async || Ok(frontend.height().await == height)).await.unwrap();
    let complains =
        async || Ok(frontend.status().await?.complaints.concat().contains("no session with node 3, node 4"));
    wait_until("it complains", complains).await.unwrap();
    let (status, info) = answer(&socket(&frontend), orderers.user.transaction_of_size(10)).await.unwrap();
    assert!(status == Status::ServiceUnavailable && info.contains("too few of its nodes are in reach"), "{info}");
    let connection = socket(&frontend).connect().await.unwrap();
    let peer = DeliverClient::open(&connection, &orderers.user, Seek::from(1)).await.unwrap();
    assert_eq!(end_of(peer).await, (1, UNAVAILABLE.to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_frontend_that_was_forgotten_when_a_name_was_used_again_gives_peers_nothing_of_the_old_chain() {
    // The new chain is shorter, and then just as long.
    let orderers = four_nodes().await;
    orderers.reach_level(5).await;
    let mut frontend = frontend_of(&orderers, &orderers.genesis);
    order_through(&frontend, &orderers).await;
    frontend.kill().unwrap();
    for id in 1..=4 {
        assert_eq!(delete(orderers.admin(id), CHANNEL).await.status, 204);
    }
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    orderers.wait_until_ready(1).await;
    for height in [1, 2] {
        if height == 2 {
            assert_eq!(orderers.check_chain(&orderers.order(1, 1).await).await, 2);
        }
        frontend.restart().unwrap();
        let complains =
            async || Ok(frontend.status().await.is_ok_and(|it| it.complaints.concat().contains("another chain")));
        wait_until("it complains", complains).await.unwrap();
        let connection = socket(&frontend).connect().await.unwrap();
        let peer = DeliverClient::open(&connection, &orderers.user, Seek::from(1)).await.unwrap();
        assert_eq!(end_of(peer).await, (0, UNAVAILABLE.to_owned()), "at height {height}");
        frontend.kill().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frontend_is_operated_as_a_node_is_and_joins_with_any_config_block() {
    let orderers = four_nodes().await;
    let config = orderers.change(1, &["batch-size", "--preferred-bytes", "100000"]).await;
    let (mut frontend, admin) = (frontend_of(&orderers, &config), free_ports(2).unwrap());
    frontend.set("BFT.Sockets.Broadcast", ()).unwrap();
    frontend.add_listener(json!({"Socket": "frontend.sock", "Mode": "0600"})).unwrap();
    let operations = serve_http(&mut frontend, admin);
    order_through(&frontend, &orderers).await;
    assert_eq!(fs::metadata(frontend.file("frontend.sock")).unwrap().permissions().mode() & 0o777, 0o600);

    assert!(get(operations, "/metrics").await.text().contains("\nordering_panics 0\n"));

    assert_eq!(delete(admin, CHANNEL).await.status, 204);
    assert_eq!(get(operations, "/readyz?all").await.status, 503);
    assert_eq!(join(admin, &config).await.status, 201);
    order_through(&frontend, &orderers).await;
    assert!(
        get(operations, "/metrics").await.text().contains(&format!("ordering_channel_open{{channel=\"{CHANNEL}\"}} 1"))
    );

    reconfigure(&mut frontend, "BFT.Channels", ());
    let is_ready = async || Ok(try_get(operations, "/readyz?all").await.is_some_and(|it| it.status == 200));
    wait_until("it serves what was joined", is_ready).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_counters_of_a_frontend_do_not_fall_when_its_last_channel_leaves() {
    let orderers = four_nodes().await;
    let (mut frontend, admin) = (frontend_of(&orderers, &orderers.genesis), free_ports(2).unwrap());
    let operations = serve_http(&mut frontend, admin);
    order_through(&frontend, &orderers).await;
    assert_eq!(delete(admin, CHANNEL).await.status, 204);
    let metrics = get(operations, "/metrics").await.text();
    let acknowledged = metrics.lines().find_map(|line| line.strip_prefix("ordering_frontend_acknowledged "));
    assert_ne!(acknowledged.unwrap(), "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frontend_says_that_nodes_refuse_its_expired_certificate() {
    let (orderers, operations) = (four_nodes().await, free_ports(1).unwrap());
    expire_tls(&orderers.keys, 5);
    let mut frontend =
        StandaloneFrontend::start_with(&frontend_shim().unwrap(), &orderers.keys.orderer(5), &orderers.genesis)
            .unwrap();
    reconfigure(&mut frontend, "Operations.ListenAddress", format!("127.0.0.1:{operations}"));
    let says_so = async || {
        let Some(page) = try_get(operations, "/status.json").await else { return Ok(false) };
        Ok(page.json()["sections"]["omissions"][CHANNEL].to_string().contains("nodes refuse its next sessions"))
    };
    wait_until("it says so", says_so).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_join_block_of_another_chain_costs_no_stored_block() {
    let mut orderers = four_nodes().await;
    orderers.keep_quiet_between_steps();
    let of_other_chain = async |bytes| {
        let mut block =
            Block::decode(&orderers.change(1, &["batch-size", "--preferred-bytes", bytes]).await[..]).unwrap();
        block.header.as_mut().unwrap().previous_hash = vec![7; 32].into();
        block.encode_to_vec()
    };
    let below_its_tip = of_other_chain("100000").await;
    let (mut frontend, admin) = (frontend_of(&orderers, &orderers.genesis), free_ports(1).unwrap());
    order_through(&frontend, &orderers).await;
    let height = frontend.height().await;
    frontend.set("BFT.Channels", ()).unwrap();
    reconfigure(&mut frontend, "Admin.ListenAddress", format!("127.0.0.1:{admin}"));
    wait_until("it listens", async || Ok(try_get(admin, "/").await.is_some())).await.unwrap();
    let refused = join(admin, &below_its_tip).await.text();
    assert!(refused.contains("has another block 1"), "{refused}");

    assert_eq!(join(admin, &of_other_chain("200000").await).await.status, 201);
    let aside = frontend.file(&format!("data/frontend/set-aside/{CHANNEL}.0"));
    wait_until("its blocks are set aside", async || Ok(aside.exists())).await.unwrap();
    frontend.kill().unwrap();
    assert!(Ledger::open(&aside).unwrap().certified_height() >= height);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_configured_block_of_another_chain_is_undone_by_the_right_one() {
    let mut orderers = four_nodes().await;
    orderers.keep_quiet_between_steps();
    let mut frontend = frontend_of(&orderers, &orderers.genesis);
    order_through(&frontend, &orderers).await;
    frontend.kill().unwrap();
    let config = orderers.change(1, &["batch-size", "--preferred-bytes", "100000"]).await;
    let mut other = Block::decode(&config[..]).unwrap();
    other.header.as_mut().unwrap().previous_hash = vec![7; 32].into();
    fs::write(frontend.file("genesis.block"), other.encode_to_vec()).unwrap();
    frontend.restart().unwrap();
    let complains =
        async || Ok(frontend.status().await.is_ok_and(|it| it.complaints.concat().contains("Name the right block")));
    wait_until("it complains", complains).await.unwrap();

    fs::write(frontend.file("genesis.block"), &orderers.genesis).unwrap();
    frontend.restart().unwrap();
    order_through(&frontend, &orderers).await;
    assert!(!frontend.file("data/frontend/set-aside").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_socket_of_a_frontend_can_carry_tls() {
    let orderers = four_nodes().await;
    let (mut frontend, tls) = (frontend_of(&orderers, &orderers.genesis), orderers.keys.orderer(4).join("tls"));
    frontend.add_listener(json!({"Socket": "tls.sock", "TLS": tls_of(&orderers.keys.orderer(4))})).unwrap();
    frontend.restart().unwrap();
    order_through(&frontend, &orderers).await;
    assert!(blocks(&Endpoint::unix(&frontend.file("tls.sock")), &orderers.user, 2).await.is_err());

    // Our client speaks TLS only over TCP.
    let (bridge, path) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), frontend.file("tls.sock"));
    let endpoint = Endpoint::tls(&bridge.local_addr().unwrap().to_string(), &tls.join("ca.crt"), None).unwrap();
    tokio::spawn(async move {
        tokio::io::copy_bidirectional(&mut bridge.accept().await?.0, &mut UnixStream::connect(path).await?).await
    });
    assert_eq!(blocks(&endpoint, &orderers.user, 2).await.unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_follower_serves_clients_before_and_after_it_is_a_consenter() {
    let mut orderers = four_nodes().await;
    orderers.set(5..=5, "ORDERER_BFT_ORDERING_SERVEFOLLOWED", "true");
    orderers.start_and_join(&[5]).await;
    let (mut sent, described) = (orderers.order(5, 1).await, orderers.described(5, 5));
    let addition = ["consenter", "add", "--id", "5"].into_iter().chain(described.iter().map(String::as_str));
    for (wish, relation) in [(addition.collect(), "consenter"), (vec!["consenter", "remove", "--id", "5"], "follower")]
    {
        orderers.change(1, &wish).await;
        orderers.wait_for_relation(5, relation, "active").await;
        sent.extend(orderers.order(5, 1).await);
        orderers.check_chain_at(&[1, 5], &sent).await;
    }
}

/// No node collects certificates here, so a frontend that comes late needs the signatures of both.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn one_of_two_consenters_gives_its_signatures_after_its_removal_and_after_a_restart() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1, 2]);
    orderers.set(1..=2, EMBEDDED_FRONTEND, "false");
    orderers.expect_unreachable(1..=2);
    orderers.start_and_join(&[1, 2]).await;
    let first = frontend_of(&orderers, &orderers.genesis);
    order_through(&first, &orderers).await;
    let removal = orderers.update(&orderers.genesis, &["consenter", "remove", "--id", "2"]);
    let is_taken = async || Ok(first.height().await > 2 || broadcast(&socket(&first), [removal.clone()]).await.is_ok());
    wait_until("it takes the update", is_taken).await.unwrap();
    orderers.wait_for_log(2, "the channel has new consenters").await;
    drop(first);
    for is_restarted in [false, true] {
        if is_restarted {
            orderers.crash(2).await;
        }
        let late = frontend_of(&orderers, &orderers.genesis);
        wait_until("it has the removal", async || Ok(late.height().await > 2)).await.unwrap();
    }
}

async fn four_nodes() -> Orderers {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers
}

fn frontend_of(orderers: &Orderers, block: &[u8]) -> StandaloneFrontend {
    StandaloneFrontend::start_with(&frontend_shim().unwrap(), &orderers.keys.orderer(4), block).unwrap()
}

fn socket(frontend: &StandaloneFrontend) -> Endpoint {
    Endpoint::unix(&frontend.file("frontend.sock"))
}

fn reconfigure(frontend: &mut StandaloneFrontend, key: &str, value: impl serde::Serialize) {
    frontend.set(key, value).unwrap();
    frontend.restart().unwrap();
}

/// Restarts the frontend with the admin listener at this port, and metrics at the next. Returns the next port.
fn serve_http(frontend: &mut StandaloneFrontend, admin: u16) -> u16 {
    frontend.set("Admin.ListenAddress", format!("127.0.0.1:{admin}")).unwrap();
    frontend.set("Operations.ListenAddress", format!("127.0.0.1:{}", admin + 1)).unwrap();
    reconfigure(frontend, "Metrics.Provider", "prometheus");
    admin + 1
}

/// Waits until it is open, has it take an envelope, and waits for the block.
async fn order_through(frontend: &StandaloneFrontend, orderers: &Orderers) -> bytes::Bytes {
    let opened = wait_until("it is open", async || Ok(frontend.is_open(0).await)).await;
    assert!(opened.is_ok(), "{}", frontend.log());
    let (height, envelope) = (frontend.height().await, orderers.user.transaction_of_size(10));
    let is_taken = async || Ok(broadcast(&socket(frontend), [envelope.clone()]).await.is_ok());
    wait_until("it takes the envelope", is_taken).await.unwrap();
    wait_until("it has the block", async || Ok(frontend.height().await > height)).await.unwrap();
    envelope
}
