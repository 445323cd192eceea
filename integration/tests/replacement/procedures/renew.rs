//! Certificates are renewed while nodes run, and `orderer renew` has the channels name them.

use std::fs;

use bytes::Bytes;
use fabric_proto::common::Block;
use integration::client::broadcast;
use integration::site::wait_until;
use prost::Message as _;
use replica_host::tls::identity::load_certificates;
use replica_host::tls::{self, ALPN_GRPC, ServerTrust};

use super::{DocumentedCommand, Running, wait_for_warning, warnings};
use crate::admin::get;
use crate::channels::renewal::{
    YEAR, enrol, expire_tls, expire_tls_authority, misissue_tls, misname_tls, renew, renew_tls, renew_tls_for,
    renew_tls_key,
};
use crate::orderers::{CHANNEL, Orderers};

pub(super) const RENEW: DocumentedCommand = DocumentedCommand { page: "consenters.md", block: "renew" };

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_take_new_certificates_and_tls_keys_without_a_restart_and_the_channel_names_them() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.reach_level(5).await;
    let (ends, mut sent) = (own_ends(&orderers, 1).await, orderers.order(1, 5).await);
    for id in 1..=4 {
        renew(&orderers.keys, id);
        renew_tls_key(&orderers.keys, id);
    }
    for id in 1..=4 {
        wait_until("it shows its new certificate", async || Ok(shows_its_file(&orderers, id).await)).await.unwrap();
    }
    let have_changed =
        async || Ok(own_ends(&orderers, 1).await.iter().zip(&ends).all(|(now, before)| now.abs_diff(*before) > 86_400));
    wait_until("the status has the new ends", have_changed).await.unwrap();

    for id in [1, 2] {
        Running::start(&orderers, RENEW, id, "").succeeds(&mut orderers).await;
        let update = sign_and_wrap(&orderers);
        let printed = Running::start(&orderers, RENEW, id, "").succeeds(&mut orderers).await;
        assert!(printed.contains("still its update, with 1 signatures"), "{printed}");
        let before = orderers.config_block(3).await;
        broadcast(&orderers.endpoint(3), [update]).await.unwrap();
        wait_until("it is in force", async || Ok(orderers.config_block(3).await != before)).await.unwrap();
        for other in 1..=4 {
            orderers.wait_for_config(other, &orderers.config_block(3).await.unwrap()).await;
        }
        let printed = Running::start(&orderers, RENEW, id, "").succeeds(&mut orderers).await;
        assert!(printed.contains("it names these certificates") && !printed.contains("TO DO"), "{printed}");
    }
    // New links and a new group, between nodes with named and unnamed keys.
    orderers.crash(4).await;
    orderers.wait_until_ready(4).await;
    orderers.change(1, &["incarnation"]).await;
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain(&sent).await;
    (1..=3).for_each(|id| assert_eq!(orderers.said(id).matches("Beginning to serve").count(), 1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn on_etcdraft_blocks_are_signed_with_the_new_certificates_and_what_would_stop_the_node_is_held_back() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis(&[1, 2, 3, 4]);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 5).await;
    let first = fs::read(orderers.keys.orderer(1).join("msp/signcerts/o1.orderer.example.com-cert.pem")).unwrap();
    let old_signers = newest_signers(&orderers, &sent).await;
    for id in 1..=4 {
        renew(&orderers.keys, id);
        Running::start(&orderers, RENEW, id, "").succeeds(&mut orderers).await;
    }
    sent.extend(orderers.order(1, 5).await);
    assert!(newest_signers(&orderers, &sent).await.iter().all(|signer| !old_signers.contains(signer)));

    let key = orderers.keys.orderer(1).join("tls/server.key");
    let pinned = fs::read(&key).unwrap();
    type Mistake<'a> = &'a dyn Fn(&Orderers);
    let mistakes: [(Mistake<'_>, &str); 6] = [
        (&|it| renew_tls_for(&it.keys, 1, vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth]), "usage serverAuth"),
        (&|it| misname_tls(&it.keys, 1), "it is not valid for 127.0.0.1"),
        (&|it| expire_tls(&it.keys, 1), "it has ended at"),
        (&|it| renew_tls_key(&it.keys, 1), "type etcdraft knows a consenter by that key"),
        (&|_| fs::write(&key, &pinned).unwrap(), "does not belong to the certificate"),
        (&|it| enrol(&it.keys, 1, None, YEAR), "the new enrolment certificate is not in use"),
    ];
    for (make, words) in mistakes {
        make(&orderers);
        Running::start(&orderers, RENEW, 1, "").fails(&mut orderers, words).await;
        wait_for_warning(&orderers, 1, words).await;
    }
    orderers.kill(4);
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    renew(&orderers.keys, 1);
    renew_tls(&orderers.keys, 1);
    let signcerts = orderers.keys.orderer(1).join("msp/signcerts");
    fs::write(signcerts.join("0-old.pem"), first).unwrap();
    Running::start(&orderers, RENEW, 1, "").fails(&mut orderers, "an older one comes before").await;
    fs::remove_file(signcerts.join("0-old.pem")).unwrap();
    wait_until("the warnings end", async || Ok(!warnings(&orderers, 1).await.contains("not in use"))).await.unwrap();

    // A start holds nothing back. The old certificate is left in the file, and proves nothing.
    let file = orderers.keys.orderer(4).join("tls/server.crt");
    let old = fs::read(&file).unwrap();
    misissue_tls(&orderers.keys, 4);
    fs::write(&file, [fs::read(&file).unwrap(), old].concat()).unwrap();
    orderers.expect_unreachable(4..=4);
    orderers.start_again(4).await;
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "so peers refuse it").await, 503);
    assert_eq!(orderers.wait_for_page(4, "/readyz", "so peers refuse it").await, 503);
    Running::start(&orderers, RENEW, 4, "").fails(&mut orderers, "so peers refuse it").await;
    orderers.kill(4);
    misname_tls(&orderers.keys, 4);
    orderers.start_again(4).await;
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "is not valid for 127.0.0.1").await, 503);
    renew_tls(&orderers.keys, 4);
    let is_ready = async || Ok(get(orderers.operations(4), "/readyz?all").await.status == 200);
    wait_until("it has taken a certificate that peers accept", is_ready).await.unwrap();
    orderers.wait_for_page(4, "/metrics", r#"expiry_seconds{certificate="tls_authority"}"#).await;
    orderers.kill(4);
    expire_tls(&orderers.keys, 4);
    orderers.start_again(4).await;
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "TLS certificate is valid only from").await, 503);
    orderers.wait_for_log(4, "The TLS authority's certificate will expire").await;
    orderers.kill(4);
    expire_tls_authority(&orderers.keys, 4);
    orderers.start_again(4).await;
    assert_eq!(
        orderers.wait_for_page(4, "/readyz?all", "authority of this node's TLS certificate has expired").await,
        503
    );
    // Only the file leads from the certificate in use to an authority of the channel.
    misissue_tls(&orderers.keys, 4);
    wait_for_warning(&orderers, 4, "does not have its TLS authority").await;
    orderers.kill(4);
    renew_tls_for(&orderers.keys, 4, vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth]);
    orderers.start_again(4).await;
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "lacks the usage serverAuth").await, 503);
}

/// The update in the folder, ready to be sent.
pub(super) fn sign_and_wrap(orderers: &Orderers) -> Bytes {
    let (file, out) = (orderers.file(&format!("updates/{CHANNEL}.pb")), orderers.file("wrapped.pb"));
    let run = |(msp, msp_id): (std::path::PathBuf, &str), words: &[&str]| {
        let who = ["--msp-dir", msp.to_str().unwrap(), "--msp-id", msp_id, &file];
        let arguments = clap::Parser::try_parse_from([&["channel", "update"], words, &who].concat()).unwrap();
        channel_tool::run(arguments, &mut String::new()).unwrap();
    };
    run(orderers.keys.orderer_administrator(), &["sign"]);
    run(orderers.keys.user(), &["wrap", "--out", &out]);
    fs::read(out).unwrap().into()
}

async fn shows_its_file(orderers: &Orderers, id: u16) -> bool {
    let trust = ServerTrust::Authorities(load_certificates(&orderers.keys.tls_authority()).unwrap());
    let stream = tls::dial(&orderers.address(id), tls::client_config(None, ALPN_GRPC, trust).unwrap()).await.unwrap();
    let in_file = load_certificates(&orderers.keys.orderer(id.into()).join("tls/server.crt")).unwrap();
    stream.get_ref().1.peer_certificates() == Some(&in_file[..])
}

/// The seconds left of a node's own certificates.
async fn own_ends(orderers: &Orderers, id: u16) -> [i64; 2] {
    let all = get(orderers.operations(id), "/status.json").await.json()["certificates"].take();
    ["signing", "tls"].map(|name| {
        all.as_array().unwrap().iter().find(|it| it["name"] == name).unwrap()["seconds_left"].as_i64().unwrap()
    })
}

async fn newest_signers(orderers: &Orderers, sent: &[Bytes]) -> Vec<Bytes> {
    orderers.check_chain(sent).await;
    let block = Block::decode(&orderers.blocks(1).await.unwrap().pop().unwrap()[..]).unwrap();
    let signatures = fabric_proto::metadata::parse_signatures_slot(&block.metadata.unwrap()).unwrap().signatures;
    let creator = |header| fabric_proto::common::SignatureHeader::decode(header).unwrap().creator;
    signatures.into_iter().map(|signature| creator(signature.signature_header)).collect()
}
