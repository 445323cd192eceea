//! Orderers whose signing key is in a PKCS#11 token.

use std::fs;
use std::process::Command;

use integration::binary;
use integration::site::wait_until;
use nix::sys::signal::Signal;

use super::reissue::Kind::{Ed25519, P256, P384, Rsa};
use super::reissue::Maker;
use super::softhsm::{LABEL, PIN, SoftHsm, Usage};
use crate::admin::get;
use crate::fabric::takeover::one_chain;
use crate::orderers::{CHANNEL, Orderers};

const TOKENS: &str = "signing keys in a PKCS#11 token";

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_a_token_votes_again_after_a_lost_disk_and_after_a_failure_of_the_token() {
    let Some(softhsm) = SoftHsm::find(TOKENS) else { return };
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    Maker::Library.reissue(&orderers.keys, &[(P256, P256), (P384, Rsa), (Ed25519, P384), (P256, Rsa)]);
    orderers.genesis = orderers.genesis_of(CHANNEL);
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
    sent.extend(orderers.order(1, 800).await);
    one_chain(&orderers, &[1], &sent).await;
    let is_named = async || Ok(get(orderers.operations(4), "/readyz").await.text().contains("token orderer"));
    orderers.wait_until_not_ready(4).await;
    wait_until("readiness names the token", is_named).await.unwrap();
    assert!(orderers.said(4).contains("the PKCS#11 token does not sign"));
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
async fn a_node_never_binds_a_second_vote_key() {
    let Some(softhsm) = SoftHsm::find(TOKENS) else { return };
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;

    // The key moves from its file into the token, and then the token loses the secret.
    let token = softhsm.import(&orderers, 1, Usage::Sign);
    join_alone(&mut orderers, 1).await;
    token.configure(&mut orderers);
    restart_and_order(&mut orderers, 1).await;
    token.delete_keystore();
    restart_and_order(&mut orderers, 1).await;
    orderers.stop(1, Signal::SIGTERM).await;
    token.delete_secret();
    orderers.launch(1, Command::new(binary::orderer().unwrap()));
    assert_eq!(orderers.wait_for_end(1).await.code(), Some(1));
    assert!(orderers.said(1).contains("restore the token's data object"), "{}", orderers.said(1));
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
    }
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
