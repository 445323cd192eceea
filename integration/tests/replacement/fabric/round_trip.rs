//! From Fabric's orderers to ours and back, twice and by the manual, while a real peer runs.

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::common::Block;
use integration::administration::channel;
use integration::fabric::{Chaincode, Peer};
use integration::machine::ports::free_ports;
use integration::site::wait_until;
use integration::skip::say_skipped;
use nix::sys::signal::Signal;
use prost::Message as _;

use super::osnadmin::Osnadmin;
use super::release::Fabric;
use super::takeover::{MIGRATION, follow_the_manual, one_chain};
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn a_bft_channel_of_v3_goes_there_and_back_twice() {
    let Some(fabric) = Fabric::v3(WHAT).filter(has_orderer) else { return };
    there_and_back(&fabric, Orderers::start_stock(&fabric).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raft_channel_of_v3_goes_there_and_back_twice() {
    let Some(fabric) = Fabric::v3(WHAT).filter(has_orderer) else { return };
    there_and_back(&fabric, Orderers::start_stock(&fabric).await.on_raft(&fabric)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raft_channel_of_v2_5_goes_there_and_back_twice() {
    let Some(fabric) = Fabric::v2_5(WHAT).filter(has_orderer) else { return };
    there_and_back(&fabric, Orderers::start_stock(&fabric).await).await;
}

fn has_orderer(fabric: &Fabric) -> bool {
    let is_whole = fabric.programs.join("orderer").exists() && fabric.sample_file().is_some();
    if !is_whole {
        say_skipped(&format!("{WHAT}: no program orderer, or no sample file"));
    }
    is_whole
}

async fn there_and_back(fabric: &Fabric, mut orderers: Orderers) {
    orderers.keep_quiet_between_steps();
    let (osnadmin, genesis) = (Osnadmin::new(&fabric.programs, &orderers), orderers.file("genesis.block"));
    for id in ALL {
        let said = osnadmin.run(id, &["join", "--channelID", CHANNEL, "--config-block", &genesis]);
        assert!(said.starts_with("Status: 201"), "{said}");
    }
    let mut sent = orderers.order(1, 1).await;
    // The peer's tools cannot wait for a commit while its newest block has an envelope that nobody has endorsed.
    one_chain(&orderers, &ALL, &sent).await;
    orderers.change(1, &["batch-size", "--max-messages", "1"]).await;
    let peer = Peer::start(&fabric.programs, orderers.for_fabric(), free_ports(3).unwrap()).unwrap();
    peer.join(CHANNEL).await.unwrap();
    peer.commits(0..=2).await.unwrap();
    let chaincode = Chaincode::start(&orderers.for_fabric().folder).await.unwrap();
    peer.deploy(CHANNEL, &chaincode).unwrap();
    transact(&orderers, &peer, &mut sent).await;

    follow_the_manual(MIGRATION, fabric, &mut orderers).await;
    transact(&orderers, &peer, &mut sent).await;
    orderers.reach_level_in_all_groups(5).await;
    orderers.change(1, &["incarnation"]).await;
    transact(&orderers, &peer, &mut sent).await;
    orderers.reach_level_in_all_groups(5).await;
    orderers.change(1, &["portable-marks"]).await;
    transact(&orderers, &peer, &mut sent).await;
    follow_the_manual(RETURN, fabric, &mut orderers).await;
    transact(&orderers, &peer, &mut sent).await;

    send_the_rehearsals_update(&orderers).await;
    transact(&orderers, &peer, &mut sent).await;
    follow_the_manual(MIGRATION, fabric, &mut orderers).await;
    transact(&orderers, &peer, &mut sent).await;
    give_the_fourth_other_keys(&mut orderers).await;
    transact(&orderers, &peer, &mut sent).await;
    follow_the_manual(RETURN, fabric, &mut orderers).await;
    transact(&orderers, &peer, &mut sent).await;
    assert!(!peer.log().contains("panic"), "{}", peer.log());
}

/// Afterwards all nodes and the peer have one chain, with all that was acknowledged.
async fn transact(orderers: &Orderers, peer: &Peer, sent: &mut Vec<Bytes>) {
    sent.extend(orderers.order(1, 1).await);
    peer.commits(0..=one_chain(orderers, &ALL, sent).await - 1).await.unwrap();
    let (gateway, value) = (peer.gateway(CHANNEL).await.unwrap(), sent.len().to_string());
    // It dials the orderers again at its own pace.
    let is_committed = async || Ok(gateway.submit(&["put", "count", &value]).await.is_ok_and(|it| it.is_valid()));
    wait_until("the gateway commits", is_committed).await.unwrap();
    assert_eq!(gateway.evaluate(&["get", "count"]).await.unwrap(), value);
    sent.extend(orderers.order(1, 1).await);
    one_chain(orderers, &ALL, sent).await;
}

async fn send_the_rehearsals_update(orderers: &Orderers) {
    let said = orderers.command(1, &["rehearse"]).unwrap_err();
    let file = said.split(' ').find(|word| word.ends_with(".pb")).expect(&said);
    let ((msp, msp_id), ready) = (orderers.keys.orderer_administrator(), orderers.file("ready.pb"));
    let by = ["--msp-dir", msp.to_str().unwrap(), "--msp-id", msp_id, file];
    channel(&[&["update", "sign"], &by[..]].concat()).unwrap();
    channel(&[&["update", "wrap", "--out", &ready], &by[..]].concat()).unwrap();
    orderers.put_in_force(1, std::fs::read(ready).unwrap().into()).await;
}

async fn give_the_fourth_other_keys(orderers: &mut Orderers) {
    let described = orderers.described(4, 5);
    let config = ChannelConfig::from_block(&Block::decode(orderers.genesis.clone()).unwrap()).unwrap();
    let is_raft = config.consenters()[0].identity.is_none();
    let keys = described.iter().map(String::as_str).skip(if is_raft { 6 } else { 4 });
    orderers.change(1, &["consenter", "replace", "--id", "4"].into_iter().chain(keys).collect::<Vec<_>>()).await;
    orderers.stop(4, Signal::SIGTERM).await;
    orderers.change_keys(4, 5);
    orderers.start_again(4).await;
    orderers.wait_until_ready(4).await;
}

const ALL: [u16; 4] = [1, 2, 3, 4];
const RETURN: &str = "docs/return-to-fabric.md";
const WHAT: &str = "from Fabric's own orderers and back";
