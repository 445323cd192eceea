//! The removal of a channel from a node loses neither blocks nor acknowledged envelopes.

use std::fs;

use block_store::ledger::Ledger;
use blockcutter::{Command, command};
use integration::site::wait_until;

use crate::admin::{delete, get, join};
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn the_blocks_of_a_channel_that_works_are_set_aside_without_a_warning_until_they_are_discarded() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.keep_quiet_between_steps();
    orderers.set(1..=1, "ORDERER_METRICS_PROVIDER", "prometheus");
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    let height = orderers.check_chain_at(&[1], &orderers.order(1, 2).await).await;
    // Its ledger is set aside under a name that begins like that of the first.
    let namesake = format!("{CHANNEL}.0");
    assert_eq!(join(orderers.admin(1), &orderers.genesis_of(&namesake)).await.status, 201);
    for channel in [CHANNEL, &namesake] {
        assert_eq!(delete(orderers.admin(1), channel).await.status, 204);
    }
    let [aside, of_namesake] = [CHANNEL, &namesake].map(|it| orderers.data(1).join(format!("set-aside/{it}.0")));
    orderers.kill(1);
    assert_eq!(Ledger::open(&aside).unwrap().height(), height);

    orderers.start_again(1).await;
    assert_eq!(join(orderers.admin(1), &orderers.genesis).await.status, 201);
    orderers.wait_until_ready(1).await;
    orderers.check_chain_at(&[1], &orderers.order(1, 1).await).await;
    let status = orderers.command(1, &["status"]).unwrap();
    assert!(status.contains(&format!("\nblocks are set aside in {};", aside.display())), "{status}");
    assert!(get(orderers.operations(1), "/metrics").await.text().contains("\nordering_warnings 0\n"), "{status}");

    orderers.command(1, &["discard", "--channel", CHANNEL]).unwrap();
    assert!(!aside.exists() && of_namesake.exists());
    assert!(orderers.command(1, &["discard", "--channel", CHANNEL]).unwrap_err().contains("no blocks of channel"));
    orderers.check_chain_at(&[1], &orderers.order(1, 1).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_consenters_may_stop_and_remove_the_channel_only_once_the_other_serves_it_alone() {
    let mut orderers = leaver_without_the_other().await;
    orderers.start_again(1).await;
    let may_stop = async || Ok(get(orderers.operations(2), "/ok-to-stop").await.status == 200);
    wait_until("node 2 may stop", may_stop).await.unwrap();
    assert_eq!(delete(orderers.admin(2), CHANNEL).await.status, 204);
    orderers.kill(2);
    orderers.check_chain_at(&[1], &orderers.order(1, 1).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_removal_that_the_other_of_two_consenters_has_not_released_is_refused_unless_it_is_forced() {
    let orderers = leaver_without_the_other().await;
    let refusal = delete(orderers.admin(2), CHANNEL).await;
    assert_eq!(refusal.status, 503);
    assert!(refusal.text().contains(&orderers.address(1)) && refusal.text().contains("orderer force-remove"));
    orderers.command(2, &["force-remove", "--channel", CHANNEL]).unwrap();
    assert_eq!(get(orderers.operations(2), "/ok-to-stop").await.status, 200);
    assert!(orderers.data(2).join(format!("set-aside/{CHANNEL}.0")).exists());
}

/// Both consenters go down when node 2 has been removed. Only node 2 is back, and cannot tell how far node 1 had come.
async fn leaver_without_the_other() -> Orderers {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.keep_quiet_between_steps();
    orderers.genesis = orderers.bft_genesis(&[1, 2]);
    orderers.start_and_join(&[1, 2]).await;
    orderers.wait_until_ready(1).await;
    let has_risen = async || Ok(orderers.section(1, "levels").await[0]["level"] == 5);
    wait_until("the group is at level 5", has_risen).await.unwrap();
    orderers.change(1, &["consenter", "remove", "--id", "2"]).await;
    orderers.wait_for_relation(2, "follower", "active").await;
    orderers.wait_for_log(2, "the channel moves to other ordering nodes").await;
    orderers.kill(1);
    // A decision reaches the journal only after its execution, so a kill could leave node 2 without it.
    orderers.stop(2, nix::sys::signal::Signal::SIGTERM).await;
    orderers.start_again(2).await;
    let cause = format!("Keep this node running until the channel is served at {}", orderers.address(1));
    assert_eq!(orderers.wait_for_page(2, "/ok-to-stop", &cause).await, 503);
    orderers
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_backlog_forbids_a_stop_and_outlasts_a_removal_until_the_channel_is_joined_again() {
    let mut orderers = Orderers::prepare_cutting(1, false).await;
    orderers.keep_quiet_between_steps();
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.reach_level(5).await;
    let former = fs::read_dir(orderers.data(1).join("groups")).unwrap().next().unwrap().unwrap().path();
    let config = orderers.change(1, &["incarnation"]).await;
    let mut sent = orderers.order(1, 1).await;
    orderers.check_chain(&sent).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    (1..=4).for_each(|id| orderers.kill(id));
    let envelopes = vec![orderers.user.transaction_of_size(10)];
    sent.extend(envelopes.clone());
    let backlog = command::encode(&[Command::Envelopes { channel: CHANNEL.parse().unwrap(), sequence: 0, envelopes }]);
    let spooled = former.join(format!("left-over/{:020}.left-over", 100));
    fs::write(&spooled, [&crc32c::crc32c(&backlog).to_be_bytes()[..], &backlog].concat()).unwrap();

    orderers.start_again(1).await;
    assert_eq!(orderers.wait_for_page(1, "/ok-to-stop", "its backlog is not passed on yet").await, 503);
    assert_eq!(delete(orderers.admin(1), CHANNEL).await.status, 204);
    orderers.crash(1).await;
    assert!(spooled.exists());

    for id in 2..=4 {
        orderers.start_again(id).await;
    }
    orderers.wait_until_ready(2).await;
    assert_eq!(join(orderers.admin(1), &config).await.status, 201);
    orderers.check_chain(&sent).await;
    let may_stop = async || Ok(get(orderers.operations(1), "/ok-to-stop").await.status == 200);
    wait_until("node 1 may stop", may_stop).await.unwrap();
}
