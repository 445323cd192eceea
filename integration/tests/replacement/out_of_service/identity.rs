//! Nodes whose keys or certificates do not fit their channel.

use std::time::Duration;

use fabric_channel::config_tree::Group;
use fabric_proto::common::Status;
use integration::client::answer;
use integration::material::ORDERER_MSP_ID;
use integration::site::{STEP_TIMEOUT, wait_until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::{UNAVAILABLE, end_of};
use crate::admin::{delete, get, join};
use crate::channels::renewal::{YEAR, enrol};
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn a_join_with_an_identity_that_the_channel_does_not_accept_is_refused_with_the_setting_to_correct() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    // As a consenter of each type, and as a follower.
    let blocks = [orderers.raft_genesis(&[1]), orderers.bft_genesis(&[1]), orderers.bft_genesis(&[2])];
    let set_id = "set General.LocalMSPID to OrdererMSP";
    for (msp_id, unit, why) in [
        ("OrderMSP", Some("orderer"), set_id),
        ("\"OrdererMSP\"", Some("orderer"), set_id),
        ("Org1MSP", Some("orderer"), set_id),
        (ORDERER_MSP_ID, None, "put a valid one into General.LocalMSPDir"),
    ] {
        orderers.set(1..=1, MSP_ID, msp_id);
        enrol(&orderers.keys, 1, unit, YEAR);
        orderers.start_again(1).await;
        for block in &blocks {
            let refused = join(orderers.admin(1), block).await;
            assert!(refused.status == 400 && refused.text().contains(why), "{msp_id}: {}", refused.text());
            orderers.assert_nothing_is_joined(1).await;
        }
        orderers.kill(1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_identity_turns_unacceptable_names_the_setting_and_sends_clients_elsewhere() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    let mut sent = orderers.order(1, 5).await;
    let before = orderers.check_chain_at(&[1], &sent).await;
    orderers.wait_until_ready(1).await;

    orderers.set(1..=1, MSP_ID, "OrderMSP");
    orderers.stop(1, nix::sys::signal::Signal::SIGTERM).await;
    orderers.start_again(1).await;
    orderers.wait_for_reason(1, "its MSP ID is `OrderMSP`, but its certificate is one of OrdererMSP").await;
    orderers.assert_sends_away(1, "does not accept the identity of this node").await;
    let (blocks, status) = end_of(orderers.read(1, &orderers.user, 0).await).await;
    let height = orderers.info(1).await["height"].as_u64().unwrap();
    assert_eq!((blocks as u64, status.as_str()), (height.max(before), UNAVAILABLE));

    // Nobody checks the expiry of a block's signer, so only updates are refused.
    orderers.set(1..=1, MSP_ID, ORDERER_MSP_ID);
    enrol(&orderers.keys, 1, Some("orderer"), Duration::from_secs(2));
    orderers.crash(1).await;
    orderers.wait_for_warning(1, "the signing certificate of this node expired at").await;
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain_at(&[1], &sent).await;
    let (status, info) = answer(&orderers.endpoint(1), orderers.batch_size_update(&orderers.genesis)).await.unwrap();
    assert!(status == Status::ServiceUnavailable && info.contains("this orderer has expired"), "{info}");
    assert_eq!(delete(orderers.admin(1), CHANNEL).await.status, 204);
    assert_eq!(join(orderers.admin(1), &orderers.genesis).await.status, 201);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_that_a_node_does_not_satisfy_is_a_failure_only_if_it_spoils_its_work() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_again(1).await;
    let unsigned = orderers.raft_genesis_with(&[1], |channel| {
        only_admins(channel.groups.get_mut("Orderer").unwrap(), "BlockValidation");
    });
    let refused = join(orderers.admin(1), &unsigned).await;
    assert!(refused.status == 400 && refused.text().contains("satisfy BlockValidation"), "{}", refused.text());

    orderers.genesis = orderers.raft_genesis_with(&[1], |channel| {
        ["Writers", "Readers"].into_iter().for_each(|name| only_admins(channel, name))
    });
    assert_eq!(join(orderers.admin(1), &orderers.genesis).await.status, 201);
    orderers.wait_for_warning(1, "does not satisfy /Channel/Writers").await;
    orderers.start_and_join(&[2]).await;
    orderers.wait_for_reason(2, "does not satisfy /Channel/Readers").await;
}

fn only_admins(group: &mut Group, policy: &str) {
    group.policies.insert(policy.to_owned(), group.policies["Admins"].clone());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_at_a_consenters_address_with_another_key_is_not_ready_and_a_plain_follower_is() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis(&[1, 2, 3, 4]);
    orderers.change_keys(4, 6);
    orderers.start_and_join(&[5, 4]).await;
    let named = format!("names this node as consenter 4 at {}, but with another TLS server key", orderers.address(4));
    orderers.wait_for_reason(4, &named).await;
    orderers.assert_sends_away(4, "out of service").await;
    wait_until("node 5 is ready", async || Ok(get(orderers.operations(5), "/readyz").await.status == 200))
        .await
        .unwrap();
    assert_eq!(orderers.answer(5).await, (Status::BadRequest, "channel does not exist".to_owned()));

    // On type BFT the signing key makes the consenter, and the TLS keys its links.
    orderers.genesis = orderers.bft_genesis(&[1, 2, 3, 4]);
    let spare = orderers.keys.orderer(6);
    let file = |name: &str| spare.join(name).display().to_string();
    orderers.set(1..=1, "ORDERER_GENERAL_LOCALMSPDIR", &file("msp"));
    orderers.set(2..=2, "ORDERER_GENERAL_TLS_CERTIFICATE", &file("tls/server.crt"));
    orderers.set(2..=2, "ORDERER_GENERAL_TLS_PRIVATEKEY", &file("tls/server.key"));
    // A plain follower that shares the TLS key of consenter 3.
    let shared = |name: &str| orderers.keys.orderer(3).join(name).display().to_string();
    let (certificate, key) = (shared("tls/server.crt"), shared("tls/server.key"));
    orderers.stop(5, nix::sys::signal::Signal::SIGTERM).await;
    orderers.wipe(5);
    orderers.set(5..=5, "ORDERER_GENERAL_TLS_CERTIFICATE", &certificate);
    orderers.set(5..=5, "ORDERER_GENERAL_TLS_PRIVATEKEY", &key);
    // An ingress without a route is no node, so it is asked again.
    let ingress = tokio::net::TcpListener::bind(orderers.address(3)).await.unwrap();
    orderers.start_and_join(&[5]).await;
    for _ in 0..2 {
        let asked = tokio::time::timeout(Duration::from_secs(60), ingress.accept()).await;
        let (mut stream, _) = asked.expect("the address is asked").unwrap();
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
        _ = timeout(STEP_TIMEOUT, stream.read_to_end(&mut Vec::new())).await.unwrap();
    }
    drop(ingress);
    orderers.start_and_join(&[1, 2]).await;
    let omissions = async |orderers: &Orderers, id| orderers.section(id, "omissions").await.to_string();
    let is_named = async |orderers: &Orderers, id, words| {
        wait_until(words, async || Ok(omissions(orderers, id).await.contains(words))).await.unwrap();
    };
    is_named(&orderers, 5, "has the TLS key of consenter 3").await;
    orderers.start_and_join(&[3]).await;
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", "answers for consenter 1").await, 503);
    orderers.wait_for_warning(1, "answers for consenter 1").await;
    let is_ready = async || Ok(get(orderers.operations(5), "/readyz?all").await.status == 200);
    wait_until("node 5 knows that another is consenter 3", is_ready).await.unwrap();
    orderers.wait_for_warning(5, "has the TLS key of consenter 3").await;
    orderers.set(1..=1, "ORDERER_BFT_ORDERING_SERVEFOLLOWED", "true");
    orderers.crash(1).await;
    is_named(&orderers, 1, "answers for consenter 1").await;
    // The signing key of node 2 vouches for its other TLS key, so it links with node 3.
    orderers.wait_for_reason(2, "linked with 1 of 3 other nodes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consenter_that_restarts_with_other_keys_is_not_ready_until_it_has_its_own() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    orderers.wait_until_ready(1).await;
    let has_noted_a_decision = async || {
        let mut groups = std::fs::read_dir(orderers.data(1).join("groups"))?;
        Ok(groups.all(|group| group.is_ok_and(|group| !group.path().join("undecided").exists())))
    };
    wait_until("the group has worked here", has_noted_a_decision).await.unwrap();

    orderers.change_keys(1, 6);
    orderers.crash(1).await;
    orderers.wait_for_reason(1, "the data folder is that of a consenter").await;
    orderers.wait_for_reason(1, "If an update has removed it from the consenters").await;
    orderers.change_keys(1, 1);
    orderers.crash(1).await;
    orderers.wait_until_ready(1).await;
}

const MSP_ID: &str = "ORDERER_GENERAL_LOCALMSPID";
