//! A channel that is removed everywhere is made again under its name.

use bytes::Bytes;
use integration::client::{answer, broadcast};
use integration::site::wait_until;
use integration::standalone::StandaloneFrontend;

use crate::admin::{delete, join};
use crate::orderers::{CHANNEL, Orderers};

/// A channel with some blocks and an update.
async fn first_chain() -> Orderers {
    let orderers = Orderers::start(false).await;
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    orderers.reach_level(5).await;
    let sent = orderers.order(1, 20).await;
    let config = orderers.change(1, &["batch-size", "--max-messages", "4"]).await;
    for id in 2..=4 {
        orderers.wait_for_config(id, &config).await;
    }
    orderers.check_chain(&sent).await;
    orderers
}

async fn make_again(orderers: &mut Orderers, genesis: Bytes) {
    for id in 1..=4 {
        assert_eq!(delete(orderers.admin(id), CHANNEL).await.status, 204);
    }
    orderers.genesis = genesis;
    for id in 1..=4 {
        let joined = join(orderers.admin(id), &orderers.genesis).await;
        assert!(joined.status == 201 && joined.json()["status"] == "active", "{}", joined.text());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_name_is_used_again_with_the_same_and_with_another_genesis_block_and_restarts_replay_no_old_block() {
    let mut orderers = first_chain().await;
    orderers.keep_quiet_between_steps();
    for genesis in [orderers.genesis.clone(), orderers.another_genesis()] {
        make_again(&mut orderers, genesis).await;
        let mut sent = orderers.order(2, 1).await;
        assert_eq!(orderers.check_chain(&sent).await, 2);
        (1..=4).for_each(|id| orderers.kill(id));
        for id in 1..=4 {
            orderers.start_again(id).await;
        }
        sent.extend(orderers.order(3, 1).await);
        assert_eq!(orderers.check_chain(&sent).await, 3);
        orderers.change(4, &["batch-size", "--max-messages", "2"]).await;
    }
    orderers.kill(4);
    orderers.wipe(4);
    orderers.start_again(4).await;
    assert_eq!(join(orderers.admin(4), &orderers.genesis).await.status, 201);
    let sent = orderers.order(4, 1).await;
    assert_eq!(orderers.check_chain(&sent).await, 5);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn an_envelope_that_the_old_chain_has_ordered_is_new_to_the_next() {
    let mut orderers = first_chain().await;
    let (mut sent, genesis) = (orderers.order(1, 1).await, orderers.genesis.clone());
    // The update comes after it, so it has been ordered.
    orderers.change(1, &["batch-size", "--max-messages", "2"]).await;
    make_again(&mut orderers, genesis).await;
    sent.extend(orderers.order(1, 1).await);
    broadcast(&orderers.endpoint(1), [sent[0].clone()]).await.unwrap();
    orderers.check_chain(&sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_chain_goes_on_as_long_as_one_member_holds_it() {
    let mut orderers = first_chain().await;
    orderers.keep_quiet_between_steps();
    let height = orderers.blocks(1).await.unwrap().len() as u64;
    orderers.kill(4);
    for id in 1..=3 {
        assert_eq!(delete(orderers.admin(id), CHANNEL).await.status, 204);
    }
    for id in 1..=3 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    assert!(broadcast(&orderers.endpoint(1), [orderers.user.transaction_of_size(10)]).await.is_err());
    orderers.start_again(4).await;
    let sent = orderers.order(1, 1).await;
    assert_eq!(orderers.check_chain(&sent).await, height + 1);

    assert_eq!(delete(orderers.admin(1), CHANNEL).await.status, 204);
    let refusal = join(orderers.admin(1), &orderers.another_genesis()).await;
    assert!(refusal.status == 400 && refusal.text().contains("use-a-name-again"), "{}", refusal.text());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_frontend_of_the_old_chain_gets_nothing_into_the_new_one_and_a_new_frontend_does() {
    let mut orderers = first_chain().await;
    let stale = StandaloneFrontend::for_channel(&orderers.genesis).unwrap();
    wait_until("the frontend is open", async || Ok(stale.is_open(1).await)).await.unwrap();
    let genesis = orderers.another_genesis();
    make_again(&mut orderers, genesis).await;
    let mut sent = orderers.order(1, 1).await;
    let [to_stale, ..] = stale.endpoints().unwrap();
    assert!(broadcast(&to_stale, [orderers.user.transaction_of_size(10)]).await.is_err());
    assert_eq!(orderers.check_chain(&sent).await, 2);

    let new = StandaloneFrontend::for_channel(&orderers.genesis).unwrap();
    let [to_new, ..] = new.endpoints().unwrap();
    orderers.frontend = Some(to_new);
    sent.extend(orderers.order(1, 1).await);
    orderers.frontend = None;
    assert_eq!(orderers.check_chain(&sent).await, 3);
}

/// The trial lasts longer than a client waits for any other answer.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn the_administrator_gets_the_remedy_for_a_move_whose_trial_runs_out_of_time() {
    let mut orderers = first_chain().await;
    orderers.keep_quiet_between_steps();
    orderers.change(1, &["incarnation"]).await;
    let sent = orderers.order(1, 1).await;
    orderers.check_chain(&sent).await;
    let genesis = orderers.another_genesis();
    make_again(&mut orderers, genesis).await;
    let sent = orderers.order(1, 1).await;
    orderers.kill(4);
    let (status, why) =
        answer(&orderers.endpoint(1), orderers.update(&orderers.genesis, &["incarnation"])).await.unwrap();
    assert_eq!(status, fabric_proto::common::Status::ServiceUnavailable, "{why}");
    assert!(why.contains("has not shown that it can decide") && why.contains("incarnation --to "), "{why}");
    assert_eq!(orderers.check_chain_at(&[1, 2, 3], &sent).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configured_genesis_block_does_not_bring_a_removed_channel_back() {
    let mut orderers = first_chain().await;
    let configured = orderers.file("configured.block");
    std::fs::write(&configured, &orderers.genesis).unwrap();
    orderers.set(1..=1, "ORDERER_BFT_CHANNELS", &format!("[{configured}]"));
    assert_eq!(delete(orderers.admin(1), CHANNEL).await.status, 204);
    orderers.kill(1);
    orderers.start_again(1).await;
    assert_eq!(join(orderers.admin(1), &orderers.genesis).await.status, 201);
}
