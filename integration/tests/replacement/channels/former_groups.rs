//! A group is founded once, and a channel moves only to one that has been seen to decide.

use std::ffi::OsString;

use bytes::Bytes;
use fabric_proto::common::Status;
use integration::client::answer;
use integration::site::wait_until;

use crate::admin::join;
use crate::channels::quiescence::{QUIESCENCE_TIME, SHORT_QUIESCENCE};
use crate::orderers::{CHANNEL, Orderers};

/// Two channels begin in one group. Gives the group that the test channel has passed through, and the other genesis block.
async fn after_two_moves() -> (Orderers, OsString, Bytes) {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    // A readmission waits for a checkpoint.
    orderers.set(1..=4, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "20");
    let orderers = orderers.started().await;
    let other = orderers.genesis_of(OTHER);
    for genesis in [&orderers.genesis, &other] {
        for id in 1..=4 {
            assert_eq!(join(orderers.admin(id), genesis).await.status, 201);
        }
    }
    orderers.reach_level(5).await;
    orderers.change(1, &["incarnation"]).await;
    // The old group may acknowledge them, but only the new one orders them.
    orderers.check_chain_at(&[1], &orderers.order(1, 5).await).await;
    let is_its_group = |group: &&serde_json::Value| group["channels"][0] == CHANNEL;
    let groups = orderers.section(1, "ordering").await;
    let between = groups.as_array().unwrap().iter().find(is_its_group).unwrap()["group"].as_str().unwrap().into();
    orderers.change(1, &["incarnation"]).await;
    let sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;
    // A member that was late for that group must vote there before another loses it.
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    (orderers, between, other)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn restored_nodes_rejoin_a_former_group_so_that_another_channel_can_move_there() {
    let (mut orderers, between, other) = after_two_moves().await;
    for id in [3, 4] {
        orderers.delete_group(id, &between).await;
        wait_until("the node rejoins", async || Ok(orderers.said(id).contains("rejoins a former group")))
            .await
            .unwrap();
        wait_until("it runs the group", async || Ok(orderers.data(id).join("groups").join(&between).exists()))
            .await
            .unwrap();
        orderers.wait_until_ready(id).await;
    }
    orderers.kill(1);
    orderers.turn_to(OTHER, other);
    orderers.change(2, &["incarnation"]).await;
    let sent = orderers.order(3, 5).await;
    orderers.check_chain_at(&[2, 3, 4], &sent).await;
    assert_eq!(std::fs::read_dir(orderers.data(2).join("groups")).unwrap().count(), 3, "it went to the same group");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_move_into_a_group_whose_journals_are_lost_is_refused_and_the_remedy_works() {
    let (mut orderers, between, other) = after_two_moves().await;
    orderers.lose_group(&[3, 4], &between).await;
    orderers.turn_to(OTHER, other);
    let mut sent = orderers.order(1, 5).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    let update = orderers.update(&orderers.genesis, &["incarnation", "--to", "1"]);
    let (status, why) = answer(&orderers.endpoint(1), update).await.unwrap();
    assert!(status == Status::BadRequest && why.contains("lost at consenter 3") && why.contains("--to"), "{why}");
    sent.extend(orderers.order(3, 5).await);
    let advised = why.split("--to ").nth(1).and_then(|rest| rest.split('`').next()).unwrap();
    orderers.change(1, &["incarnation", "--to", advised]).await;
    sent.extend(orderers.order(4, 5).await);
    orderers.check_chain(&sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_move_lets_no_node_wait_again_for_a_former_group_that_cannot_readmit_it() {
    let (mut orderers, between, _) = after_two_moves().await;
    orderers.lose_group(&[3, 4], &between).await;
    orderers.wait_until_ready(3).await;
    let moving = async {
        orderers.change(3, &["incarnation"]).await;
        orderers.check_chain_at(&[3], &orderers.order(3, 5).await).await;
        // The page may lag behind the node.
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    };
    // The next inquiry would end the wait, so it is not enough to look afterwards.
    let waiting = format!("former group {}", &between.to_str().unwrap()[..8]);
    tokio::select! {
        () = moving => {}
        _ = orderers.wait_for_page(3, "/readyz?all", &waiting) => panic!("it waits for the {waiting}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn no_new_channel_founds_a_group_again_whose_journals_are_lost() {
    let mut orderers = Orderers::start(false).await;
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    orderers.reach_level(5).await;
    let first = orderers.section(1, "ordering").await[0]["group"].as_str().unwrap().into();
    orderers.change(1, &["incarnation"]).await;
    let mut sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;
    // As the last release allowed, which kept no notes.
    (1..=3).for_each(|id| std::fs::remove_file(orderers.data(id).join("joined/NOTES")).unwrap());
    orderers.lose_group(&[1, 2, 3], &first).await;
    for id in 1..=3 {
        let refusal = join(orderers.admin(id), &orderers.genesis_of(OTHER)).await;
        assert!(refusal.status == 400 && refusal.text().contains("MOD_SMART_INCARNATION_"), "{}", refusal.text());
        orderers.wait_until_ready(id).await;
    }
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain(&sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_former_group_that_cannot_start_stops_no_channel_and_is_shown_and_tried_again() {
    let mut orderers = Orderers::start(false).await;
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    orderers.reach_level(5).await;
    let first = orderers.section(1, "ordering").await[0]["group"].as_str().unwrap().to_owned();
    orderers.change(1, &["incarnation"]).await;
    let mut sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;
    orderers.wait_until_ready(1).await;
    orderers.kill(1);
    // Unlike missing rights, a file in a folder's place fails for root too.
    let spool = orderers.data(1).join("groups").join(first).join("left-over");
    std::fs::remove_dir_all(&spool).unwrap();
    std::fs::write(&spool, "").unwrap();
    orderers.start_again(1).await;
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain(&sent).await;
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", "cannot be started").await, 503);
    std::fs::remove_file(&spool).unwrap();
    orderers.wait_until_ready(1).await;
    assert!(spool.is_dir(), "the group runs");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_former_group_that_cannot_wake_is_shown_and_tried_again() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.set(1..=4, QUIESCENCE_TIME, &format!("{SHORT_QUIESCENCE:?}"));
    let mut orderers = orderers.started().await;
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    orderers.reach_level(5).await;
    let first = orderers.section(1, "ordering").await[0]["group"].as_str().unwrap().to_owned();
    orderers.change(1, &["incarnation"]).await;
    let has_ended = async || Ok(orderers.section(1, "ended_groups").await[0].is_string());
    wait_until("the first group has ended", has_ended).await.unwrap();
    let spool = orderers.data(1).join("groups").join(first).join("left-over");
    std::fs::remove_dir_all(&spool).unwrap();
    std::fs::write(&spool, "").unwrap();
    // A node starts its former groups, and they dial their members for as long as they run.
    orderers.set(2..=2, QUIESCENCE_TIME, "5m");
    orderers.crash(2).await;
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", "cannot be started").await, 503);
    std::fs::remove_file(&spool).unwrap();
    orderers.wait_until_ready(1).await;
    assert!(spool.is_dir(), "the group has run");
}

/// The first of the three leads a new group.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn two_of_three_consenters_order_until_the_third_has_restarted_with_its_new_key() {
    let mut orderers = Orderers::start_with_spare_keys().await;
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    let mut sent = orderers.order(1, 5).await;
    let removal = orderers.change(1, &["consenter", "remove", "--id", "4"]).await;
    orderers.wait_for_config(2, &removal).await;
    sent.extend(orderers.order(2, 5).await);
    let replace = |orderers: &Orderers, id: u16, whose| {
        [["consenter", "replace", "--id", &id.to_string()].map(str::to_owned).to_vec(), orderers.described(id, whose)]
            .concat()
    };
    let first = replace(&orderers, 1, 5);
    let config = orderers.change(2, &first.iter().map(String::as_str).collect::<Vec<_>>()).await;
    sent.extend(orderers.order(3, 5).await);
    orderers.check_chain_at(&[2, 3], &sent).await;

    let second = replace(&orderers, 2, 6);
    let too_early = orderers.update(&config, &second.iter().map(String::as_str).collect::<Vec<_>>());
    let (status, why) = answer(&orderers.endpoint(3), too_early).await.unwrap();
    assert!(status == Status::BadRequest && why.contains("without a live quorum"), "{why}");

    orderers.change_keys(1, 5);
    orderers.crash(1).await;
    orderers.wait_until_ready(1).await;
    orderers.kill(2);
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain_at(&[1, 3], &sent).await;
}

impl Orderers {
    /// These nodes are down together, and lose what they have of a group.
    async fn lose_group(&mut self, ids: &[u16], group: &OsString) {
        for id in ids {
            self.kill(*id);
            self.delete_folders_of(*id, group);
        }
        for id in ids {
            self.start_again(*id).await;
        }
    }
}

const OTHER: &str = "other";
