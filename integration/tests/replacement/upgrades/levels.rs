//! Operators raise the level of a group, node by node, while it orders.

use std::fs;
use std::time::Duration;

use integration::administration;
use integration::binary::frontend_shim;
use integration::client::broadcast;
use integration::crypto_folder::Person;
use integration::site::wait_until;
use integration::standalone::StandaloneFrontend;
use rcgen::{CertificateParams, DnType, DnValue, Issuer, KeyPair};

use crate::admin::{get, join};
use crate::clients::Clients;
use crate::orderers::{CHANNEL, Orderers, user_of};
use crate::upgrades::upgrading::follow;

pub const LEVEL: &str = "ORDERER_BFT_ORDERING_LEVEL";

/// Plain, the journal and the ledger would each hold every byte.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_network_has_the_highest_level_and_compact_files_with_nothing_set_and_no_restart() {
    fn bytes_in(path: &std::path::Path) -> u64 {
        match fs::read_dir(path) {
            Ok(entries) => entries.flatten().map(|entry| bytes_in(&entry.path())).sum(),
            Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
        }
    }
    let orderers = Orderers::start_cutting(100, false).await;
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    orderers.reach_level(5).await;
    let mut sent = orderers.order(1, 1).await;
    let before = bytes_in(&orderers.data(2));
    sent.extend(orderers.order(1, 400).await);
    orderers.check_chain(&sent).await;
    let (stored, ordered) = (bytes_in(&orderers.data(2)) - before, sent.concat().len() as u64);
    assert!(stored < ordered * 5 / 4, "{stored} bytes for {ordered}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_network_rises_although_it_is_restarted_right_after_the_join() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.start_again(1).await;
    assert_eq!(join(orderers.admin(1), &orderers.bft_genesis_of(CHANNEL, &[1])).await.status, 201);
    orderers.crash(1).await;
    wait_for_line(&orderers, 1, "level 5").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_that_joins_a_new_network_late_lets_it_rise_to_the_highest_level() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    for id in 1..=3 {
        orderers.start_again(id).await;
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    orderers.wait_until_ready(1).await;
    orderers.order(1, 5).await;
    orderers.start_again(4).await;
    assert_eq!(join(orderers.admin(4), &orderers.genesis).await.status, 201);
    orderers.crash(4).await;
    wait_for_line(&orderers, 4, "level 5").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_group_rises_when_its_last_operator_consents_and_stays_there() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.set(1..=4, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "8");
    orderers.set(1..=4, LEVEL, "1");
    for id in 1..=4 {
        orderers.start_again(id).await;
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    let clients = Clients::wandering(&orderers, &[1, 2, 3], 1, Duration::from_millis(50));
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    for id in 1..=4 {
        assert!(follow(&mut orderers, "install", id).await.contains(env!("CARGO_PKG_VERSION")));
    }
    for id in 1..=3 {
        assert!(follow(&mut orderers, "raise", id).await.contains("level 1; level 2 waits for "));
    }
    assert!(orderers.command(1, &["level", "--consent", "99"]).unwrap_err().contains("this release has levels 1 to"));
    // The consent outlasts the process, whose setting is still 1.
    orderers.crash(1).await;
    wait_for_line(&orderers, 1, "level 1; level 2 waits for node 4 (level not set)").await;
    orderers.kill(3);
    follow(&mut orderers, "raise", 4).await;
    wait_for_line(&orderers, 1, "level 1; level 2 waits for node 3 (away)").await;
    orderers.start_again(3).await;
    for id in 1..=4 {
        wait_for_line(&orderers, id, "level 5").await;
    }
    // The level is in the state, which this one takes over from the others.
    orderers.kill(4);
    orderers.wipe(4);
    orderers.set(4..=4, LEVEL, "1");
    orderers.start_again(4).await;
    assert_eq!(join(orderers.admin(4), &orderers.genesis).await.status, 201);
    wait_for_line(&orderers, 4, "level 5").await;
    orderers.wait_until_ready(4).await;
    orderers.check_chain(&clients.stop().await).await;
    (1..=4).for_each(|id| assert!(!orderers.said(id).contains("no correct replica does this")));

    orderers.set(2..=2, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "16");
    orderers.crash(2).await;
    wait_for_line(&orderers, 1, "level 5; node 2 differs: `checkpoint_interval` is 8 here and 16 there").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn an_administrator_with_a_teletex_unit_is_served_and_a_new_member_holds_the_level_by_its_setting() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.set(1..=4, LEVEL, "1");
    let mut orderers = orderers.started().await;
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    let mut sent = orderers.order(1, 5).await;
    let administrator = administrator_with_a_teletex_unit(&orderers);
    let (user, (submitter, msp_id)) = (user_of(&administrator), orderers.keys.user());
    let wish = ["batch-size", "--max-messages", "3"];
    let update = administration::ready(&orderers.genesis, &wish, &[administrator], &submitter, msp_id).unwrap();
    let frontend =
        StandaloneFrontend::start_with(&frontend_shim().unwrap(), &orderers.keys.orderer(1), &orderers.genesis)
            .unwrap();
    wait_until("the frontend is there", async || Ok(frontend.is_open(0).await)).await.unwrap();
    let ([standalone, ..], envelope) = (frontend.endpoints().unwrap(), user.transaction_of_size(10));
    orderers.restart_with(&[(LEVEL, "2")]).await;
    sent.extend(orderers.order_from(&user, 1, 5, 10).await);
    let is_taken = async || Ok(broadcast(&standalone, [envelope.clone()]).await.is_ok());
    wait_until("the frontend takes the envelope", is_taken).await.unwrap();
    sent.push(envelope);
    orderers.put_in_force(1, update).await;

    orderers.set(5..=5, LEVEL, "1");
    orderers.start_again(5).await;
    assert_eq!(join(orderers.admin(5), &orderers.genesis).await.status, 201);
    let described = orderers.described(5, 5);
    let wish: Vec<_> =
        ["consenter", "add", "--id", "5"].into_iter().chain(described.iter().map(String::as_str)).collect();
    orderers.change(1, &wish).await;
    orderers.wait_for_relation(5, "consenter", "active").await;
    wait_for_line(&orderers, 5, "level 1; level 2 waits for node 5 (level not set)").await;
    orderers.set(5..=5, LEVEL, "2");
    orderers.crash(5).await;
    wait_for_line(&orderers, 5, "level 2").await;
    orderers.wait_until_ready(5).await;
    sent.extend(orderers.order_from(&user, 5, 5, 10).await);
    orderers.check_chain_at(&[1, 5], &sent).await;
}

fn administrator_with_a_teletex_unit(orderers: &Orderers) -> Person {
    let ((usual, msp_id), msp) = (orderers.keys.orderer_administrator(), orderers.folder(1).join("teletex"));
    integration::folder::copy(&usual, &msp).unwrap();
    let (read, ca) = (|path| fs::read_to_string(path).unwrap(), orderers.keys.orderers_msp().with_file_name("ca"));
    let key = |path| KeyPair::from_pem(&read(path)).unwrap();
    let issuer = Issuer::from_ca_cert_pem(&read(ca.join("ca.orderer.example.com-cert.pem")), key(ca.join("priv_sk")));
    let mut params = CertificateParams::default();
    params.not_before = std::time::SystemTime::now().into();
    params.distinguished_name.push(DnType::OrganizationalUnitName, DnValue::TeletexString("admin".try_into().unwrap()));
    let certificate = params.signed_by(&key(msp.join("keystore/priv_sk")), &issuer.unwrap()).unwrap();
    fs::write(msp.join("signcerts/Admin@orderer.example.com-cert.pem"), certificate.pem()).unwrap();
    (msp, msp_id)
}

pub(super) async fn wait_for_line(orderers: &Orderers, id: u16, wanted: &str) {
    let is_shown = async || {
        let report = serde_json::from_value(get(orderers.operations(id), "/status.json").await.json())?;
        Ok(orderer_node::status::text(&report).lines().any(|line| line.trim() == wanted))
    };
    wait_until(wanted, is_shown).await.unwrap();
}
