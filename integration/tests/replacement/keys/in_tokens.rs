//! Processes whose signing key is in a PKCS#11 token.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use frontend_shim::status;
use frontend_shim::status::TokenReport;
use integration::client::broadcast;
use integration::process::{Process, assert_no_panic, read_log};
use integration::site::{STEP_TIMEOUT, wait_until};
use integration::{binary, settings};
use nix::sys::signal::Signal;
use orderer_node::client::Endpoint;
use skips::deadline::InTime as _;

use super::reissue::Kind::{Ed25519, P256, P384, Rsa};
use super::reissue::Maker;
use super::softhsm::{LABEL, PIN, SoftHsm, Usage};
use crate::admin::{get, join};
use crate::fabric::takeover::one_chain;
use crate::orderers::Orderers;

const TOKENS: &str = "signing keys in a PKCS#11 token";
const GROUPS: &str = "groups";
const NOT_READY: &str = "this node is not ready for BFT channels";

const CKR_FUNCTION_FAILED: u32 = 0x06;
const CKR_ATTRIBUTE_VALUE_INVALID: u32 = 0x13;
const CKR_DEVICE_ERROR: u32 = 0x30;
const CKR_FUNCTION_NOT_SUPPORTED: u32 = 0x54;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_member_with_a_token_votes_again_after_a_lost_disk_and_after_a_failure_of_the_token() {
    let Some(softhsm) = SoftHsm::find(TOKENS) else { return };
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    Maker::Library.reissue(&orderers.keys, &[(P256, P256), (P384, Rsa), (Ed25519, P384), (P256, Rsa)]);
    orderers.genesis = orderers.another_genesis();
    let tokens = [softhsm.import(&orderers, 2, Usage::Derive), softhsm.import(&orderers, 4, Usage::Sign)];
    for token in &tokens {
        token.configure(&mut orderers);
        token.delete_keystore();
    }
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(4, 10).await;
    one_chain(&orderers, &[1, 2, 3, 4], &sent).await;

    orderers.kill(4);
    orderers.wipe(4);
    orderers.start_and_join(&[4]).await;
    sent.extend(orderers.order(1, 10).await);
    one_chain(&orderers, &[4], &sent).await;
    orderers.wait_until_ready(4).await;

    let away = tokens[1].folder.with_extension("away");
    fs::rename(&tokens[1].folder, &away).unwrap();
    // More blocks than may wait for their signature.
    sent.extend(orderers.order(1, 1050).await);
    assert!(one_chain(&orderers, &[1], &sent).await > 170);
    let is_named = async || {
        let parts = get(orderers.operations(4), "/readyz").await.json()["components"].take();
        Ok(parts.as_array().unwrap().iter().any(|part| part["component"] == "token orderer" && part["ready"] == false))
    };
    orderers.wait_until_not_ready(4).await;
    wait_until("readiness names the token", is_named).await.unwrap();
    orderers.wait_for_log(4, "the PKCS#11 token does not sign").await;
    fs::rename(away, &tokens[1].folder).unwrap();
    one_chain(&orderers, &[4], &sent).await;
    orderers.wait_until_ready(4).await;

    // From now on nothing is ordered without the votes of both tokens, nor certified without their signatures.
    orderers.kill(3);
    sent.extend(orderers.order(4, 10).await);
    one_chain(&orderers, &[1, 2, 4], &sent).await;
    orderers.stop(4, Signal::SIGTERM).await;
    assert!((1..=4).all(|id| !orderers.said(id).contains("two different vote keys")));
    assert!(!orderers.said(4).contains(PIN));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_group_that_could_not_start_for_its_token_starts_when_the_token_is_back() {
    let Some(softhsm) = SoftHsm::find(TOKENS) else { return };
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let token = softhsm.import(&orderers, 5, Usage::Sign);
    token.configure(&mut orderers);
    orderers.start_and_join(&[1, 2, 3, 4, 5]).await;
    let mut sent = orderers.order(1, 5).await;
    let height = orderers.check_chain_at(&[1], &sent).await;
    wait_until("the follower has the blocks", async || Ok(orderers.info(5).await["height"] == height)).await.unwrap();

    // The stream that is open brings the config block without another signature.
    let away = token.folder.with_extension("away");
    fs::rename(&token.folder, &away).unwrap();
    let described = orderers.described(5, 5);
    let wish: Vec<_> = ["consenter", "add"].into_iter().chain(described.iter().map(String::as_str)).collect();
    orderers.change(1, &wish).await;
    let waits = async || Ok(orderers.said(5).contains("starts when the token signs again"));
    wait_until("the group waits for the token", waits).await.unwrap();
    fs::rename(away, &token.folder).unwrap();
    orderers.wait_until_ready(5).await;
    sent.extend(orderers.order(5, 5).await);
    one_chain(&orderers, &[1, 5], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_never_binds_a_second_vote_key() {
    let Some(softhsm) = SoftHsm::find(TOKENS) else { return };
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;

    // The key moves from its file into the token, and then the token loses the secret.
    let token = softhsm.import(&orderers, 1, Usage::Sign);
    join_alone(&mut orderers, 1).await;
    token.configure(&mut orderers);
    orderers.stop(1, Signal::SIGTERM).await;

    // First on a disk as the first release leaves it, and without the file.
    let group = fs::read_dir(orderers.data(1).join(GROUPS)).unwrap().next().unwrap().unwrap().path();
    fs::remove_dir_all(group.join("vote-keys")).unwrap();
    let (keystore, away) = (orderers.keys.orderer(1).join("msp/keystore"), orderers.file("keystore"));
    fs::rename(&keystore, &away).unwrap();
    orderers.launch(1, Command::new(binary::orderer().unwrap()));
    assert_eq!(orderers.wait_for_end(1).await.code(), Some(1));
    assert!(orderers.said(1).contains("no record of its vote key"), "{}", orderers.said(1));
    fs::rename(away, keystore).unwrap();
    orderers.start_again(1).await;
    token.delete_keystore();
    restart_and_order(&mut orderers, 1).await;
    orderers.stop(1, Signal::SIGTERM).await;
    token.delete_secret();
    orderers.launch(1, Command::new(binary::orderer().unwrap()));
    assert_eq!(orderers.wait_for_end(1).await.code(), Some(1));
    assert!(orderers.said(1).contains("this node has voted in group"), "{}", orderers.said(1));
    assert!(token.secrets().is_empty(), "a new secret would stand in the way of the old one");

    // A key that derives needs no data object.
    let token = softhsm.import(&orderers, 2, Usage::Derive);
    token.configure(&mut orderers);
    token.delete_keystore();
    join_alone(&mut orderers, 2).await;
    token.delete_secret();
    restart_and_order(&mut orderers, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_that_cannot_sign_ends_the_start_with_the_cause() {
    let Some(softhsm) = SoftHsm::find(TOKENS) else { return };
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let token = softhsm.import(&orderers, 1, Usage::Sign);
    let other = orderers.keys.orderer(2).join("msp").display().to_string();
    for (name, value, cause) in [
        ("BCCSP_PKCS11_PIN", "00000000", "the PIN is refused"),
        ("BCCSP_PKCS11_LABEL", "other", &format!("no token has this label; the library has [\"{LABEL}\"]")),
        ("LOCALMSPDIR", &other, "no private key has the CKA_ID"),
    ] {
        token.configure(&mut orderers);
        orderers.set(1..=1, &format!("ORDERER_GENERAL_{name}"), value);
        orderers.launch(1, Command::new(binary::orderer().unwrap()));
        assert_eq!(orderers.wait_for_end(1).await.code(), Some(1));
        assert!(orderers.said(1).contains(cause), "{}", orderers.said(1));
        // systemd starts the node again after 1, and not after 2.
        let mut as_unit = Command::new(binary::orderer().unwrap());
        as_unit.env_clear().envs(orderers.environment(1)).env("BFT_ORDERER_PIN_STATUS", "2");
        assert_eq!(as_unit.output_in_time().unwrap().status.code(), Some(if name.ends_with("PIN") { 2 } else { 1 }));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_frontend_signs_config_updates_with_a_token() {
    let Some(softhsm) = SoftHsm::find(TOKENS) else { return };
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let token = softhsm.import(&orderers, 2, Usage::Sign);
    token.delete_keystore();
    join_alone(&mut orderers, 1).await;

    let [config, log, clients, socket] = ["f/orderer.yaml", "f/frontend.log", "f/clients.sock", "f/status.sock"]
        .map(|name| PathBuf::from(orderers.file(name)));
    let mut command = Command::new(binary::frontend_shim().unwrap());
    let mut file = settings::on_loopback(0, &orderers.keys.orderer(2));
    token.configure_frontend(&mut command, &mut file);
    file.set("BFT.Sockets.Broadcast", &clients)
        .set("BFT.Sockets.Status", &socket)
        .set("BFT.Channels", ["../frontend.block"]);
    settings::write(&config, &file).unwrap();
    fs::write(orderers.file("frontend.block"), &orderers.genesis).unwrap();
    let mut frontend = Process::start_with_settings("frontend-shim", command, &config, &log).unwrap();
    let is_open = async || {
        frontend.ensure_running()?;
        Ok(status::fetch(&socket).await.is_ok_and(|report| report.channels[0].state == "open"))
    };
    wait_until("the frontend is there", is_open).await.unwrap();
    orderers.frontend = Some(Endpoint::unix(&clients));
    let failure = async || TokenReport::find_in(&status::fetch(&socket).await.unwrap()).unwrap().failure;

    // The node orders the result only if its signature verifies.
    let changed = orderers.change(1, &["batch-size", "--max-messages", "3"]).await;
    assert_eq!(failure().await, None);

    fs::rename(&token.folder, token.folder.with_extension("away")).unwrap();
    let update = orderers.update(&changed, &["batch-size", "--max-messages", "4"]);
    let refusal = format!("{:#}", broadcast(&orderers.endpoint(1), [update]).await.unwrap_err());
    assert!(refusal.contains("ServiceUnavailable"), "{refusal}");
    assert!(failure().await.is_some());
    assert!(frontend.stop(Signal::SIGTERM, STEP_TIMEOUT).unwrap().success());
    assert!(read_log(&log).contains("the PKCS#11 token is closed"), "{}", read_log(&log));
    assert_no_panic("the frontend", &read_log(&log));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn tokens_with_the_restrictions_of_vendors_serve_a_bft_channel() {
    let Some(softhsm) = SoftHsm::find(TOKENS) else { return };
    for (like, usage, codes, files_and_objects) in [
        ("YubiHSM 2", Usage::Sign, [CKR_ATTRIBUTE_VALUE_INVALID, 0, 0], (1, 0)),
        ("the same with a key that derives", Usage::Derive, [CKR_ATTRIBUTE_VALUE_INVALID, 0, 0], (0, 0)),
        ("AWS CloudHSM", Usage::Derive, [CKR_ATTRIBUTE_VALUE_INVALID, CKR_ATTRIBUTE_VALUE_INVALID, 0], (1, 0)),
        ("Google Cloud KMS", Usage::Derive, [CKR_FUNCTION_NOT_SUPPORTED, CKR_FUNCTION_NOT_SUPPORTED, 0], (1, 0)),
        ("no read-only sessions", Usage::Sign, [0, 0, CKR_FUNCTION_FAILED], (0, 1)),
    ] {
        let mut orderers = Orderers::prepare_with_spare_keys(5).await;
        let token = softhsm.import(&orderers, 1, usage);
        token.configure_restricted(&mut orderers, codes);
        token.delete_keystore();
        join_alone(&mut orderers, 1).await;
        restart_and_order(&mut orderers, 1).await;
        assert_eq!((secret_files(&orderers, 1).len(), token.secrets().len()), files_and_objects, "{like}");
        let said = orderers.said(1);
        assert!(!said.contains(NOT_READY) && !said.contains("no join block"), "{like}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_that_fails_is_named_at_the_start_and_gets_no_file_in_its_place() {
    let Some(softhsm) = SoftHsm::find(TOKENS) else { return };
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let token = softhsm.import(&orderers, 1, Usage::Sign);
    token.configure_restricted(&mut orderers, [CKR_DEVICE_ERROR, 0, 0]);
    token.delete_keystore();
    orderers.start_again(1).await;
    let said = orderers.said(1);
    assert!(said.contains(NOT_READY) && said.contains("C_CreateObject gave DeviceError"), "{said}");
    assert_ne!(join(orderers.admin(1), &orderers.bft_genesis(&[1])).await.status, 201);
    assert!(secret_files(&orderers, 1).is_empty());
}

fn secret_files(orderers: &Orderers, id: u32) -> Vec<PathBuf> {
    let entries = fs::read_dir(orderers.keys.orderer(id).join("msp")).unwrap().map(Result::unwrap);
    entries.filter(|it| it.file_name().to_string_lossy().starts_with("vote-secret-")).map(|it| it.path()).collect()
}

/// Starts a node as the only consenter of a channel.
async fn join_alone(orderers: &mut Orderers, id: u16) {
    orderers.genesis = orderers.bft_genesis(&[id]);
    orderers.start_and_join(&[id]).await;
    one_chain(orderers, &[id], &orderers.order(id, 1).await).await;
}

async fn restart_and_order(orderers: &mut Orderers, id: u16) {
    orderers.stop(id, Signal::SIGTERM).await;
    orderers.start_again(id).await;
    one_chain(orderers, &[id], &orderers.order(id, 1).await).await;
}
