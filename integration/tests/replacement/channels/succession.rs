//! The consenters of a channel change under load, with nothing lost.
//! They are added, removed and get new keys, also while nodes crash.

use std::time::Instant;

use fabric_proto::common::Status;
use integration::client::broadcast;
use integration::process::tail;
use integration::site::{STEP_TIMEOUT, wait_until};
use nix::sys::signal::Signal;

use crate::admin::{delete, get, join};
use crate::clients::Clients;
use crate::orderers::{CHANNEL, Orderers};

fn words(words: &[String]) -> Vec<&str> {
    words.iter().map(String::as_str).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_fifth_consenter_comes_one_goes_and_one_gets_new_keys_under_load_and_nothing_is_lost() {
    let mut orderers = Orderers::start_with_spare_keys().await;
    let genesis = orderers.genesis.clone();
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &genesis).await.status, 201);
    }
    let mut sent = orderers.order(1, 30).await;
    let clients = Clients::of(&orderers, &[1, 3]);

    // A learner first: it has all blocks before the others count on it.
    orderers.start_again(5).await;
    assert_eq!(join(orderers.admin(5), &genesis).await.status, 201);
    orderers.wait_for_relation(5, "follower", "active").await;
    let add = [vec!["consenter".to_owned(), "add".to_owned()], orderers.described(5, 5)].concat();
    let addition = orderers.change(1, &words(&add)).await;
    orderers.wait_for_relation(5, "consenter", "active").await;
    sent.extend(orderers.order(5, 10).await);
    orderers.crash(5).await;
    sent.extend(orderers.order(5, 10).await);

    orderers.wait_for_config(3, &addition).await;
    let removal = orderers.change(3, &["consenter", "remove", "--id", "4"]).await;
    orderers.wait_for_relation(4, "follower", "active").await;
    orderers.stop(4, Signal::SIGTERM).await;

    // Node 2 hears of its own new keys as one who is no consenter any more, and is one again when it has them.
    let replace = ["consenter", "replace", "--id", "2"].map(str::to_owned).to_vec();
    let replace = [replace, orderers.described(2, 6)].concat();
    orderers.wait_for_config(1, &removal).await;
    orderers.change(1, &words(&replace)).await;
    orderers.wait_for_relation(2, "follower", "active").await;
    orderers.stop(2, Signal::SIGTERM).await;
    orderers.change_keys(2, 6);
    orderers.start_again(2).await;
    orderers.wait_for_relation(2, "consenter", "active").await;

    sent.extend(clients.stop().await);
    sent.extend(orderers.order(2, 10).await);
    orderers.check_chain_at(&[1, 2, 3, 5], &sent).await;

    // Three of five could order nothing, so the channel is not given to them. Without the one that is down they could.
    let (lost, since) = ("no session with node 5", Instant::now());
    let before = orderers.said(1).matches(lost).count();
    orderers.kill(5);
    while orderers.said(1).matches(lost).count() == before {
        assert!(since.elapsed() < STEP_TIMEOUT, "{}", tail(&orderers.said(1), 30));
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    let add = [vec!["consenter".to_owned(), "add".to_owned()], orderers.described(4, 4)].concat();
    let update = orderers.update(&orderers.config_block(1).await.unwrap(), &words(&add));
    let (status, info) = integration::client::answer(&orderers.endpoint(1), update).await.unwrap();
    assert_eq!(status, Status::ServiceUnavailable, "{info}");
    let why = "it would leave the channel without a live quorum: of its 5 consenters 3 are in reach, which is too few; not in reach: ";
    assert!(info.contains(why), "{info}");
    orderers.change(1, &["consenter", "remove", "--id", "5"]).await;
    sent.extend(orderers.order(2, 10).await);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    // Of the first groups only two or three members are left, which is of no concern any more.
    orderers.wait_until_ready(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_channel_shrinks_to_one_consenter_under_load_and_grows_again() {
    let mut orderers = Orderers::start_with_spare_keys().await;
    let genesis = orderers.genesis.clone();
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &genesis).await.status, 201);
    }
    let mut sent = orderers.order(1, 10).await;
    let clients = Clients::of(&orderers, &[1]);
    for id in [4, 3, 2] {
        orderers.change(1, &["consenter", "remove", "--id", &id.to_string()]).await;
        orderers.wait_for_relation(id, "follower", "active").await;
        let fetched = get(orderers.admin(id), &format!("/participation/v1/channels/{CHANNEL}/blocks/config")).await;
        assert_eq!(fetched.status, 200, "a removed consenter of a BFT channel gives blocks, as in Fabric");
        orderers.wait_for_relation(1, "consenter", "active").await;
        orderers.stop(id, Signal::SIGTERM).await;
        sent.extend(orderers.order(1, 10).await);
    }
    orderers.crash(1).await;
    orderers.start_again(2).await;
    orderers.wait_for_relation(2, "follower", "active").await;
    let add = [vec!["consenter".to_owned(), "add".to_owned()], orderers.described(2, 2)].concat();
    orderers.change(1, &words(&add)).await;
    orderers.wait_for_relation(2, "consenter", "active").await;
    sent.extend(clients.stop().await);
    sent.extend(orderers.order(2, 10).await);
    orderers.check_chain_at(&[1, 2], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_removed_consenter_that_deleted_the_channel_too_early_joins_again_and_signs_its_removal() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1, 2, 3, 4, 5]);
    orderers.start_and_join(&[1, 2, 3, 4, 5]).await;
    // A member that is late for the founding is admitted only by four others.
    for id in 1..=5 {
        orderers.wait_until_ready(id).await;
    }
    orderers.kill(3);
    let mut sent = orderers.order(1, 10).await;
    let removal = orderers.update(&orderers.genesis, &["consenter", "remove", "--id", "5"]);
    broadcast(&orderers.endpoint(1), [removal]).await.unwrap();
    assert_eq!(delete(orderers.admin(5), CHANNEL).await.status, 204);
    assert_eq!(join(orderers.admin(5), &orderers.genesis).await.status, 201);
    orderers.wait_for_relation(5, "follower", "active").await;
    sent.extend(orderers.order(1, 10).await);
    orderers.check_chain_at(&[1, 2, 4], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_reaches_no_endpoint_for_clients_follows_and_becomes_a_consenter() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.keep_quiet_between_steps();
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1, 2]).await;
    let config = orderers.name_endpoint(5).await;
    let has_it = async || Ok(orderers.info(2).await["height"] == 2);
    wait_until("it has the update", has_it).await.unwrap();
    orderers.crash(2).await;
    let add = [vec!["consenter".to_owned(), "add".to_owned()], orderers.described(2, 2)].concat();
    broadcast(&orderers.endpoint(1), [orderers.update(&config, &words(&add))]).await.unwrap();
    orderers.wait_for_relation(2, "consenter", "active").await;
    orderers.check_chain_at(&[1, 2], &orderers.order(2, 5).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn the_second_consenter_of_an_etcdraft_channel_may_join_afterwards_if_it_runs_with_the_named_keys() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    let mut sent = orderers.order(1, 5).await;
    let (address, keys) = (orderers.address(2), orderers.keys.clone());
    let [own, other] = [2, 3].map(|id| keys.orderer(id).join("tls/server.crt").display().to_string());
    let adding = |client| ["consenter", "add", "--address", &address, "--client-tls", client, "--server-tls", &own];
    let is_refused = async |orderers: &Orderers, client, expected| {
        let update = orderers.update(&orderers.genesis, &adding(client));
        let (status, why) = integration::client::answer(&orderers.endpoint(1), update).await.unwrap();
        assert!(status == expected && why.contains("without a live quorum"), "{why}");
    };
    is_refused(&orderers, &own, Status::ServiceUnavailable).await;
    orderers.start_again(2).await;
    is_refused(&orderers, &other, Status::BadRequest).await;
    let misnaming = ["consenter", "add", "--address", &address, "--client-tls", &other, "--server-tls", &other];
    let update = orderers.update(&orderers.genesis, &misnaming);
    let (_, why) = integration::client::answer(&orderers.endpoint(1), update).await.unwrap();
    assert!(why.contains(&format!("{address} (a server answers there, but with another key than that of")), "{why}");

    broadcast(&orderers.endpoint(1), [orderers.update(&orderers.genesis, &adding(&own))]).await.unwrap();
    orderers.wait_until_not_ready(1).await;
    orderers.crash(1).await;
    assert_eq!(join(orderers.admin(2), &orderers.genesis).await.status, 201);
    orderers.wait_for_relation(2, "consenter", "active").await;
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain_at(&[1, 2], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn all_nodes_crash_while_a_channel_moves_and_what_was_acknowledged_is_in_its_chain() {
    let mut orderers = Orderers::start_with_spare_keys().await;
    let genesis = orderers.genesis.clone();
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &genesis).await.status, 201);
    }
    let mut sent = orderers.order(1, 10).await;
    for round in 0..4_u64 {
        let clients = Clients::of(&orderers, &[1, 2, 3]);
        let is_there = round % 2 == 0;
        let change = if is_there {
            ["consenter", "remove", "--id", "4"].map(str::to_owned).to_vec()
        } else {
            [vec!["consenter".to_owned(), "add".to_owned()], orderers.described(4, 4)].concat()
        };
        let update = orderers.update(&orderers.config_block(1).await.unwrap(), &words(&change));
        broadcast(&orderers.endpoint(1), [update]).await.unwrap();
        // From before the config block is cut to after the new group has opened.
        tokio::time::sleep(std::time::Duration::from_millis(40 * round + 10)).await;
        for id in 1..=4 {
            orderers.kill(id);
        }
        for id in 1..=4 {
            orderers.start_again(id).await;
        }
        let (relation, since) = (if is_there { "follower" } else { "consenter" }, Instant::now());
        while orderers.info(4).await["consensusRelation"] != relation {
            assert!(since.elapsed() < STEP_TIMEOUT, "round {round}: {}", tail(&orderers.said(4), 30));
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        sent.extend(clients.stop().await);
        orderers.check_chain_at(&[1, 2, 3], &sent).await;
    }
    sent.extend(orderers.order(4, 10).await);
    orderers.check_chain_at(&[1, 2, 3, 4], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_that_was_away_or_lost_everything_finds_where_its_channel_has_gone() {
    let mut orderers = Orderers::start_with_spare_keys().await;
    let genesis = orderers.genesis.clone();
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &genesis).await.status, 201);
    }
    let mut sent = orderers.order(3, 20).await;
    orderers.check_chain(&sent).await;
    orderers.start_again(5).await;
    assert_eq!(join(orderers.admin(5), &genesis).await.status, 201);
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    orderers.kill(3);
    sent.extend(orderers.order(1, 10).await);
    let add = [vec!["consenter".to_owned(), "add".to_owned()], orderers.described(5, 5)].concat();
    let newest = orderers.change(1, &words(&add)).await;
    sent.extend(orderers.order(2, 20).await);

    // The members of its old group still have what it lacks of it.
    orderers.start_again(3).await;
    sent.extend(orderers.order(3, 10).await);
    orderers.check_chain_at(&[1, 2, 3, 4, 5], &sent).await;

    // Without a disk it comes back as a stranger would: from the newest config block.
    orderers.kill(3);
    orderers.wipe(3);
    orderers.start_again(3).await;
    assert_eq!(join(orderers.admin(3), &newest).await.status, 201);
    orderers.wait_for_relation(3, "consenter", "active").await;
    sent.extend(orderers.order(3, 10).await);
    orderers.check_chain_at(&[1, 2, 3, 4, 5], &sent).await;
}
