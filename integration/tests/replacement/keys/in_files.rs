//! Groups whose members have keys of different kinds in files.

use fabric_proto::common::Block;
use integration::site::wait_until;
use prost::Message as _;

use super::reissue::Kind::{Ed25519, P256, P384, P521, Rsa};
use super::reissue::Maker;
use crate::admin::join;
use crate::fabric::takeover::one_chain;
use crate::orderers::{CHANNEL, Orderers};
use crate::upgrades::levels::LEVEL;

/// Each member votes with a key bound by its TLS key, consents to a level with it, and has a frontend under it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn consenters_of_etcdraft_are_known_by_tls_keys_of_any_kind() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    Maker::Library.reissue(&orderers.keys, &[(P384, Rsa), (P256, P384), (P256, P521), (P256, Ed25519)]);
    orderers.genesis = orderers.raft_genesis(&[1, 2, 3, 4]);
    orderers.set(1..=1, "ORDERER_GENERAL_BCCSP_SW_SECURITY", "384");
    orderers.set(1..=4, LEVEL, "2");
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let has_risen = async || Ok(orderers.section(2, "levels").await[0]["level"] == 2);
    wait_until("the group has the consent of every member", has_risen).await.unwrap();
    every_member_orders(&mut orderers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consenters_of_bft_sign_with_keys_of_any_kind() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    Maker::Library.reissue(&orderers.keys, &[(P384, Rsa), (Ed25519, P521), (P521, Ed25519), (P256, P384)]);
    orderers.genesis = orderers.genesis_of(CHANNEL);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    every_member_orders(&mut orderers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ed25519_identity_orders_no_channel_below_v3_0() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    Maker::Library.reissue(&orderers.keys, &[(Ed25519, P256)]);
    orderers.start_again(1).await;
    let mut genesis = orderers.raft_genesis(&[1]).to_vec();
    let capability = genesis.windows(4).position(|window| window == b"V3_0").unwrap();
    genesis[capability + 1] = b'2';
    let mut block = Block::decode(&genesis[..]).unwrap();
    block.header.as_mut().unwrap().data_hash = block.data.as_ref().unwrap().hash().to_vec().into();
    let refused = join(orderers.admin(1), &block.encode_to_vec()).await;
    assert_eq!(refused.status, 400, "{}", refused.text());
    assert!(refused.text().contains("algorithm is not allowed"), "{}", refused.text());
}

/// Takes envelopes at every node, and needs the votes and block signatures of each.
async fn every_member_orders(orderers: &mut Orderers) {
    let mut sent = Vec::new();
    for id in 1..=4 {
        sent.extend(orderers.order(id, 5).await);
    }
    one_chain(orderers, &[1, 2, 3, 4], &sent).await;
    orderers.kill(4);
    sent.extend(orderers.order(1, 5).await);
    one_chain(orderers, &[1, 2, 3], &sent).await;
    orderers.start_again(4).await;
    orderers.wait_until_ready(4).await;
    orderers.kill(3);
    sent.extend(orderers.order(4, 5).await);
    one_chain(orderers, &[1, 2, 4], &sent).await;
}
