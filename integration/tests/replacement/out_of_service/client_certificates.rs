//! The certificate with which a node connects to other orderers.

use std::path::Path;

use integration::client::broadcast;
use integration::site::wait_until;

use crate::admin::get;
use crate::channels::renewal::{certify_as_client, misissue_tls};
use crate::orderers::Orderers;
use crate::orderers::new_tls::NewTls;

#[tokio::test(flavor = "multi_thread")]
async fn followers_pull_over_tls_with_the_cluster_client_certificate_whatever_their_listener_has() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    let sent = orderers.order(1, 5).await;
    let height = orderers.check_chain_at(&[1], &sent).await;
    orderers.set(1..=1, "ORDERER_GENERAL_TLS_CLIENTAUTHREQUIRED", "true");
    orderers.expect_unreachable(1..=1);
    orderers.crash(1).await;

    // Node 2 listens with a certificate that node 1 does not trust, node 3 in the clear.
    let foreign = NewTls::in_folder(Path::new(&orderers.file("")));
    orderers.set(2..=2, "ORDERER_GENERAL_TLS_CERTIFICATE", &foreign.certificate.display().to_string());
    orderers.set(2..=2, "ORDERER_GENERAL_TLS_PRIVATEKEY", &foreign.key.display().to_string());
    let (own, spare) = (orderers.environment(3), orderers.address(4));
    for (name, value) in [
        ("TLS_ENABLED", "false"),
        ("CLUSTER_LISTENADDRESS", "127.0.0.1"),
        ("CLUSTER_LISTENPORT", spare.rsplit_once(':').unwrap().1),
        ("CLUSTER_SERVERCERTIFICATE", &own["ORDERER_GENERAL_TLS_CERTIFICATE"]),
        ("CLUSTER_SERVERPRIVATEKEY", &own["ORDERER_GENERAL_TLS_PRIVATEKEY"]),
    ] {
        orderers.set(3..=3, &format!("ORDERER_GENERAL_{name}"), value);
    }
    orderers.start_and_join(&[2, 3]).await;
    for id in [2, 3] {
        wait_until("the follower has the blocks", async || {
            Ok(orderers.info(id).await["height"].as_u64() >= Some(height))
        })
        .await
        .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_cluster_port_says_that_peers_do_not_trust_its_other_port() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    let (own, foreign) = (orderers.environment(1), NewTls::in_folder(Path::new(&orderers.file(""))));
    for (name, value) in [
        ("LISTENPORT", orderers.port_of(4).to_string()),
        ("TLS_CERTIFICATE", foreign.certificate.display().to_string()),
        ("TLS_PRIVATEKEY", foreign.key.display().to_string()),
        ("CLUSTER_LISTENADDRESS", "127.0.0.1".to_owned()),
        ("CLUSTER_LISTENPORT", orderers.port_of(1).to_string()),
        ("CLUSTER_SERVERCERTIFICATE", own["ORDERER_GENERAL_TLS_CERTIFICATE"].clone()),
        ("CLUSTER_SERVERPRIVATEKEY", own["ORDERER_GENERAL_TLS_PRIVATEKEY"].clone()),
    ] {
        orderers.set(1..=1, &format!("ORDERER_GENERAL_{name}"), &value);
    }
    orderers.expect_unreachable(1..=1);
    orderers.start_and_join(&[1]).await;
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", "has the authority of this node's TLS").await, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_named_certificate_has_no_authority_says_so_and_keeps_its_clients_also_after_a_renewal() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    misissue_tls(&orderers.keys, 2);
    orderers.expect_unreachable(2..=2);
    orderers.genesis = orderers.bft_genesis(&[1, 2]);
    orderers.start_and_join(&[1, 2]).await;
    orderers.wait_until_ready(1).await;
    for is_renewed in [false, true] {
        if is_renewed {
            orderers.kill(2);
            misissue_tls(&orderers.keys, 2);
            orderers.start_again(2).await;
        }
        assert_eq!(orderers.wait_for_page(2, "/readyz?all", "has the authority of this node's TLS").await, 503);
        let takes_clients = async || Ok(get(orderers.operations(2), "/readyz").await.status == 200);
        wait_until("it takes clients", takes_clients).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn consenters_order_with_cluster_certificates_that_are_good_for_clients_alone() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis(&[1, 2]);
    for id in [1, 2] {
        let file = orderers.file(&format!("client-{id}.crt"));
        certify_as_client(&orderers.keys, id, Path::new(&file));
        orderers.set(id..=id, "ORDERER_GENERAL_CLUSTER_CLIENTCERTIFICATE", &file);
    }
    orderers.start_and_join(&[1, 2]).await;
    let sent = orderers.order(1, 5).await;
    orderers.check_chain_at(&[1, 2], &sent).await;
    orderers.wait_until_ready(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_requires_client_certificates_admits_its_consenters_and_becomes_one() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.set(2..=2, "ORDERER_GENERAL_TLS_CLIENTAUTHREQUIRED", "true");
    orderers.expect_unreachable(2..=2);
    orderers.start_and_join(&[1, 2]).await;
    orderers.wait_until_ready(1).await;
    orderers.wait_for_relation(2, "follower", "active").await;
    let as_consenter = orderers.endpoint_with_certificate(2, 1);
    integration::client::answer(&as_consenter, "no envelope".into()).await.unwrap();
    let add = [vec!["consenter".to_owned(), "add".to_owned()], orderers.described(2, 2)].concat();
    let update = orderers.update(&orderers.genesis, &add.iter().map(String::as_str).collect::<Vec<_>>());
    broadcast(&orderers.endpoint(1), [update]).await.unwrap();
    orderers.wait_for_relation(2, "consenter", "active").await;
    orderers.check_chain_at(&[1], &orderers.order(1, 5).await).await;
}
