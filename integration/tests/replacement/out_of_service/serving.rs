//! Ordinary steps of operators, after which every signal of a node must be true.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use block_store::ledger::Ledger;
use fabric_proto::ChannelId;
use fabric_proto::common::Status;
use integration::client::answer;
use integration::client::serving::is_checked_at_every_step;
use integration::process::Process;
use integration::site::{STEP_TIMEOUT, wait_until};
use integration::skip::say_skipped;
use integration::standalone::StandaloneFrontend;
use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use orderer_node::client::{DeliverClient, EnvelopeFactory, Seek};
use serde_json::Value;
use tokio::time::timeout;

use super::{UNAVAILABLE, end_of};
use crate::admin::{delete, get, join};
use crate::clients::Clients;
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_consenter_and_a_follower_say_so_when_wiped_nodes_have_gone_on_with_another_chain() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.keep_quiet_between_steps();
    orderers.start_and_join(&[1, 2, 3, 4, 5]).await;
    let sent = orderers.order(1, 1).await;
    orderers.check_chain_at(&[1, 2, 3, 4], &sent).await;
    wait_until("the follower has the block", async || Ok(orderers.info(5).await["height"] == 2)).await.unwrap();
    for id in (1..=5).rev() {
        orderers.stop(id, Signal::SIGTERM).await;
    }
    (1..=3).for_each(|id| orderers.wipe(id));
    orderers.start_and_join(&[1, 2, 3]).await;
    let mut sent = orderers.order(1, 1).await;
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    orderers.start_again(5).await;
    assert_eq!(orderers.wait_for_page(5, "/readyz?all", "the chain has forked").await, 503);

    // The new history outgrows the old one, or its members would execute the survivor's later decisions.
    for _ in 0..10 {
        sent.extend(orderers.order(1, 1).await);
        orderers.check_chain_at(&[1], &sent).await;
    }
    orderers.start_again(4).await;
    orderers.all_signals_say(4, "stuck", "forked", "(node 1, node 2, node 3)").await;
    orderers.wait_for_page(1, "/status.json", "has other blocks than this node").await;

    orderers.stop(4, Signal::SIGTERM).await;
    orderers.wipe(4);
    orderers.start_and_join(&[4]).await;
    sent.extend(orderers.order(4, 1).await);
    orderers.check_chain_at(&[1, 2, 3, 4], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_follower_says_that_it_is_on_another_chain_although_the_channel_has_one_endpoint() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.keep_quiet_between_steps();
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let config = orderers.name_endpoint(1).await;
    orderers.start_again(5).await;
    assert_eq!(join(orderers.admin(5), &config).await.status, 201);
    wait_until("the follower has the block", async || Ok(orderers.info(5).await["height"] == 2)).await.unwrap();
    (1..=5).for_each(|id| orderers.kill(id));
    (1..=4).for_each(|id| orderers.wipe(id));
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.check_chain(&orderers.order(1, 1).await).await;
    orderers.start_again(5).await;
    assert_eq!(orderers.wait_for_page(5, "/readyz?all", "the chain has forked").await, 503);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn below_level_5_a_channel_that_was_removed_everywhere_and_joined_again_takes_nothing_and_harms_no_other() {
    let mut orderers = Orderers::prepare_cutting(1, false).await;
    orderers.set(1..=4, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "8");
    orderers.set(1..=4, crate::upgrades::levels::LEVEL, "4");
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let other = orderers.join_other().await;
    let sent = orderers.order(1, 1).await;
    orderers.check_chain(&sent).await;

    let frontend = StandaloneFrontend::for_channel(&orderers.genesis).unwrap();
    wait_until("the frontend takes envelopes", async || Ok(frontend.is_open(0).await)).await.unwrap();

    // The two that keep it vote with the others, but their signatures are too few.
    for id in [3, 4] {
        assert_eq!(delete(orderers.admin(id), CHANNEL).await.status, 204);
    }
    orderers.all_signals_say(1, "waiting", "too_few_sign", "node 3, node 4").await;
    let refuses = async || Ok(frontend.log().contains("too few of its nodes serve it"));
    wait_until("the frontend refuses envelopes", refuses).await.unwrap();
    drop(frontend);
    for id in [1, 2] {
        assert_eq!(delete(orderers.admin(id), CHANNEL).await.status, 204);
    }
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
        assert_eq!(orderers.answer(id).await.0, Status::ServiceUnavailable);
    }
    let frontend = StandaloneFrontend::for_channel(&orderers.genesis).unwrap();
    for id in 1..=4 {
        orderers.all_signals_say(id, "stuck", "blocks_unavailable", "blocks 1 to 1 are missing").await;
        let serves_other = async || Ok(orderers.readyz(id, ["", "?channel=other", "?all"]).await == [200, 200, 503]);
        wait_until("it is ready for the other channel alone", serves_other).await.unwrap();
    }
    let [socket, ..] = frontend.endpoints().unwrap();
    let says_why = async || {
        let Ok((status, info)) = answer(&socket, orderers.user.transaction_of_size(10)).await else { return Ok(false) };
        assert_ne!(status, Status::Success);
        Ok(status == Status::ServiceUnavailable && info.contains("too few of its nodes serve it"))
    };
    wait_until("the new frontend has heard from the nodes", says_why).await.unwrap();

    let before = orderers.section(1, "ordering").await[0]["delivered"].as_u64();
    let has_checkpoint = async || {
        orderers.order_from(&other, 1, 1, 10).await;
        Ok(orderers.section(1, "ordering").await[0]["stable_checkpoint"].as_u64() > before)
    };
    wait_until("the group takes checkpoints", has_checkpoint).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_restored_from_before_a_move_is_ready_only_when_it_votes_in_the_present_group() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1, 2, 3, 4, 5]);
    orderers.set(1..=5, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "8");
    orderers.start_and_join(&[1, 2, 3, 4, 5]).await;
    let mut sent = orderers.order(1, 1).await;
    for id in [3, 4] {
        orderers.wait_until_ready(id).await;
        orderers.back_up(id).await;
    }
    for _ in 0..30 {
        sent.extend(orderers.order(1, 1).await);
    }
    orderers.change(1, &["consenter", "remove", "--id", "5"]).await;
    sent.extend(orderers.order(1, 1).await);
    let height = orderers.check_chain(&sent).await;
    let present = orderers.section(1, "ordering").await[0]["group"].clone();

    orderers.restore(4).await;
    let is_ready = async {
        while orderers.readyz(4, [""]).await != [200] {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(integration::site::STEP_TIMEOUT, is_ready).await.unwrap();
    let groups = orderers.section(4, "ordering").await;
    assert!(groups[0]["group"] == present && groups[0]["is_silent"] == false, "{groups}");
    assert!(orderers.info(4).await["height"].as_u64() >= Some(height));

    orderers.wait_until_ready(4).await;
    orderers.restore(3).await;
    sent.extend(orderers.order(4, 1).await);
    orderers.check_chain(&sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn nodes_that_all_come_back_from_backups_do_not_begin_the_chain_again() {
    come_back_from_backups(None).await;
}

/// No block that the group would cut again could be compared with a stored one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn nodes_that_all_come_back_with_pruned_ledgers_do_not_begin_the_chain_again() {
    come_back_from_backups(Some(4)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_stuck_channel_that_is_removed_leaves_its_blocks() {
    let (mut orderers, least) = come_back_from_backups(None).await;
    let height = orderers.info(1).await["height"].as_u64().unwrap();
    assert!(height == least || (height > least && is_checked_at_every_step()), "{height} after {least}");
    assert_eq!(delete(orderers.admin(1), CHANNEL).await.status, 204);
    assert!(!orderers.data(1).join("ledger").join(CHANNEL).exists());
    orderers.kill(1);
    let aside = orderers.data(1).join("set-aside").join(format!("{CHANNEL}.0"));
    assert!(aside.exists());
    assert_eq!(Ledger::open(&aside).unwrap().height(), height);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_channel_that_is_removed_without_a_quorum_leaves_its_blocks_which_the_status_lists_until_they_are_deleted() {
    let mut orderers = Orderers::prepare_cutting(1, false).await;
    orderers.keep_quiet_between_steps();
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let height = orderers.check_chain(&orderers.order(1, 1).await).await;
    (2..=4).for_each(|id| orderers.kill(id));
    orderers.wait_for_page(1, "/readyz?all", "no quorum of its consenters answers").await;
    assert_eq!(delete(orderers.admin(1), CHANNEL).await.status, 204);
    let aside = orderers.data(1).join("set-aside").join(format!("{CHANNEL}.0"));
    assert!(aside.exists());
    orderers.kill(1);
    assert_eq!(Ledger::open(&aside).unwrap().height(), height);

    orderers.start_again(1).await;
    orderers.wait_for_page(1, "/status.json", "\"set_aside\"").await;
    fs::remove_dir_all(&aside).unwrap();
    let is_quiet = async || Ok(orderers.section(1, "set_aside").await.is_null());
    wait_until("they are not listed any more", is_quiet).await.unwrap();
}

/// Returns the nodes, which are all stuck, and the height of their ledgers.
async fn come_back_from_backups(first: Option<usize>) -> (Orderers, u64) {
    let mut orderers = Orderers::prepare_cutting(1, false).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let sent = orderers.order(1, 5).await;
    let height = orderers.check_chain(&sent).await;
    (1..=4).for_each(|id| orderers.kill(id));
    for id in 1..=4 {
        fs::remove_dir_all(orderers.data(id).join("groups")).unwrap();
        fs::remove_dir_all(orderers.folder(id).join("wal")).unwrap();
        // The chain alone must show that the group has begun.
        fs::remove_file(orderers.data(id).join("joined/NOTES")).ok();
        first.into_iter().for_each(|first| orderers.drop_below(id, first));
        orderers.start_again(id).await;
    }
    for id in 1..=4 {
        assert_eq!(orderers.answer(id).await.0, Status::ServiceUnavailable);
    }
    for id in 1..=4 {
        orderers.all_signals_say(id, "stuck", "journals_lost", "Do not remove the channel").await;
        assert_eq!(orderers.readyz(id, [""]).await, [503]);
        assert_eq!(orderers.said(id).matches("a quorum of this ordering group has the same chain").count(), 1);
    }
    let connection = orderers.endpoint(1).connect().await.unwrap();
    let mut peer = DeliverClient::open(&connection, &orderers.user, Seek::range(4, height - 1)).await.unwrap();
    assert!(timeout(STEP_TIMEOUT, peer.next()).await.unwrap().unwrap().is_some(), "peers still get what there is");
    (orderers, height)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_whose_ledger_is_slow_says_that_it_is_behind_and_lets_its_peers_go() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.raft_genesis(&[1, 2, 3, 4]);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let sent = orderers.order(1, 1).await;
    let height = orderers.check_chain(&sent).await;
    let Some(_slowing) = slow_down_ledger(&orderers, 4).await else {
        return say_skipped("a slow ledger needs strace, and the right to trace a process");
    };
    let peer = orderers.read(4, &orderers.user, height).await;
    let clients = Clients::wandering(&orderers, &[1, 2], 2, Duration::from_millis(100));
    assert_eq!(end_of(peer).await.1, UNAVAILABLE);
    orderers.all_signals_say(4, "waiting", "behind", "this node is behind").await;
    assert_eq!([orderers.readyz(4, [""]).await, orderers.readyz(1, ["?all"]).await], [[503], [200]]);
    clients.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_hung_sync_of_a_journal_or_of_a_followers_ledger_is_named_until_it_ends() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.start_and_join(&[1, 2, 3, 4, 5]).await;
    let mut sent = orderers.order(1, 1).await;
    orderers.check_chain_at(&[1, 2, 3, 4], &sent).await;
    let group = fs::read_dir(orderers.folder(4).join("wal")).unwrap().flatten().find(|it| it.path().is_dir()).unwrap();
    let journal: Vec<_> = (0..3).map(|number| group.path().join(format!("journal-00000{number}.log"))).collect();
    let mut tracers = Vec::new();
    for (id, files) in [(4, &journal[..]), (5, &[])] {
        assert_eq!(orderers.wait_for_page(id, "/readyz?all", "\"OK\"").await, 200);
        let Some(tracer) = delay(&orderers, id, SYNCS, Duration::from_secs(600), files).await else {
            return say_skipped("a hung disk needs strace, and the right to trace a process");
        };
        tracers.push(tracer);
    }
    sent.extend(orderers.order(1, 1).await);
    for (id, file) in [(4, "journal-0"), (5, "blocks-0")] {
        assert_eq!(orderers.wait_for_page(id, "/readyz?all", "s so far to sync").await, 503);
        let page = get(orderers.operations(id), "/readyz?all").await.text();
        assert!(page.contains(file), "{page}");
        orderers.wait_for_log(id, "s so far to sync").await;
    }
    drop(tracers);
    for id in [4, 5] {
        assert_eq!(orderers.wait_for_page(id, "/readyz?all", "\"OK\"").await, 200);
    }
    orderers.check_chain_at(&[1, 2, 3, 4], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn nobody_counts_on_a_consenter_whose_disk_hangs_while_the_channel_is_idle() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.check_chain(&orderers.order(1, 1).await).await;
    let may_stop = async || Ok(get(orderers.operations(1), "/ok-to-stop").await.status == 200);
    wait_until("node 1 may stop", may_stop).await.unwrap();
    let Some(_tracer) = delay(&orderers, 4, SYNCS, Duration::from_secs(600), &[]).await else {
        return say_skipped("a hung disk needs strace, and the right to trace a process");
    };
    // A join uses the disk, and needs no decision.
    tokio::time::timeout(Duration::from_secs(5), join(orderers.admin(4), &orderers.genesis_of(OTHER))).await.ok();
    wait_until("node 1 is needed", async || Ok(!may_stop().await?)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_step_that_holds_up_all_changes_is_named_with_its_channel_until_it_ends() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", "\"OK\"").await, 200);
    let (folder, genesis) = (orderers.data(1).join("ledger").join(OTHER), orderers.genesis_of(OTHER));
    fs::create_dir(&folder).unwrap();
    // Whoever opens it to write waits for a reader.
    let fifo = folder.join("lock");
    mkfifo(&fifo, Mode::S_IRWXU).unwrap();
    let watching = async {
        let words = format!("channel {OTHER}: opening its ledger has taken");
        assert_eq!(orderers.wait_for_page(1, "/readyz?all", &words).await, 503);
        assert!(orderers.section(1, "warnings").await.to_string().contains(&words));
        orderers.wait_for_log(1, &words).await;
        let file = format!("ledger/{OTHER}/lock: check it");
        assert_eq!(orderers.wait_for_page(1, "/readyz?all", &file).await, 503);
        // The node keeps its clients.
        assert_eq!(orderers.readyz(1, [""]).await, [200]);
        orderers.check_chain_at(&[1], &orderers.order(1, 1).await).await;
        fs::File::options().read(true).write(true).open(&fifo).unwrap()
    };
    let (joined, _reader) = tokio::join!(join(orderers.admin(1), &genesis), watching);
    assert_eq!(joined.status, 201, "{}", joined.text());
    // It has too few consenters to become ready.
    assert_eq!(delete(orderers.admin(1), OTHER).await.status, 204);
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", "\"OK\"").await, 200);
    orderers.wait_for_log(1, "joins, removals and moves go on").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_ledger_that_holds_up_the_start_is_named_in_the_log() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    orderers.stop(1, Signal::SIGTERM).await;
    // Whoever opens it to write waits for a reader.
    let fifo = orderers.data(1).join("ledger").join(CHANNEL).join("lock");
    fs::remove_file(&fifo).unwrap();
    mkfifo(&fifo, Mode::S_IRWXU).unwrap();
    orderers.launch(1, Command::new(integration::binary::orderer().unwrap()));
    orderers.wait_for_log(1, &format!("channel {CHANNEL}: reading its ledger has taken")).await;
    orderers.wait_for_log(1, &format!("ledger/{CHANNEL}/lock: check it")).await;
    let mut readers = Vec::new();
    orderers.serves_again(1, || readers.push(fs::File::options().read(true).write(true).open(&fifo).unwrap())).await;
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", "\"OK\"").await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_deletion_holds_up_neither_probes_nor_other_channels() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.set(1..=1, "TOKIO_WORKER_THREADS", "1");
    orderers.start_and_join(&[1]).await;
    let sent = orderers.order(1, 1).await;
    assert_eq!(join(orderers.admin(1), &orderers.genesis_of(OTHER)).await.status, 201);
    let removed = orderers.data(1).join("removed").join(format!("{OTHER}.0"));
    let Some(tracer) = delay(&orderers, 1, "unlinkat", Duration::from_secs(600), std::slice::from_ref(&removed)).await
    else {
        return say_skipped("a slow deletion needs strace, and the right to trace a process");
    };
    assert_eq!(delete(orderers.admin(1), OTHER).await.status, 204);
    orderers.command(1, &["discard", "--channel", OTHER]).unwrap();
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", "\"OK\"").await, 200);
    orderers.check_chain_at(&[1], &[sent, orderers.order(1, 1).await].concat()).await;
    assert!(removed.exists());
    drop(tracer);
    wait_until("it is deleted", async || Ok(!removed.exists())).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_group_whose_members_hang_stops_taking_envelopes_and_orders_those_that_it_took() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 1).await;
    [3, 4].into_iter().for_each(|id| orderers.process(id).pause().unwrap());
    let is_refused = async || {
        let envelope = orderers.user.transaction_of_size(10);
        let (status, info) = answer(&orderers.endpoint(1), envelope.clone()).await?;
        sent.extend((status == Status::Success).then_some(envelope));
        Ok(info.contains("try another one"))
    };
    wait_until("envelopes are refused", is_refused).await.unwrap();
    assert_eq!(orderers.readyz(1, [""]).await, [503]);
    [3, 4].into_iter().for_each(|id| orderers.process(id).resume().unwrap());
    let is_back = async || {
        orderers.assert_all_run();
        Ok(orderers.readyz(1, ["?all"]).await == [200])
    };
    wait_until("the group serves again", is_back).await.unwrap();
    orderers.check_chain(&sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_lone_node_goes_on_after_its_machine_has_stood_still() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    let mut sent = orderers.order(1, 1).await;
    orderers.check_chain_at(&[1], &sent).await;
    orderers.process(1).pause().unwrap();
    // Longer than any session may be silent.
    tokio::time::sleep(Duration::from_secs(21)).await;
    orderers.process(1).resume().unwrap();
    wait_until("its session ends", async || Ok(orderers.said(1).contains("the node is silent"))).await.unwrap();
    let envelope = orderers.user.transaction_of_size(10);
    let is_taken = async || Ok(answer(&orderers.endpoint(1), envelope.clone()).await?.0 == Status::Success);
    wait_until("it takes an envelope", is_taken).await.unwrap();
    sent.push(envelope);
    orderers.check_chain_at(&[1], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_waits_for_the_others_and_does_not_speak_of_a_lost_disk() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.start_again(2).await;
    assert_eq!(orderers.readyz(2, ["", "?all", "?channel=testchannel"]).await, [200, 503, 503], "nothing is joined");
    orderers.start_and_join(&[1]).await;
    assert_eq!(orderers.info(1).await["status"], "active", "as Fabric says of a new channel");
    wait_until("a hint", async || Ok(orderers.said(1).contains("it may not have joined yet"))).await.unwrap();
    assert_eq!(join(orderers.admin(2), &orderers.genesis).await.status, 201);
    let mut said = get(orderers.operations(1), "/status.json").await.text();
    assert!(said.contains("no quorum of its consenters answers"), "{said}");
    orderers.start_and_join(&[3]).await;
    orderers.wait_until_ready(1).await;
    said += &get(orderers.operations(1), "/status.json").await.text();
    assert!(!said.contains("lost"), "{said}");
    orderers.kill(3);
    orderers.wait_for_relation(1, "consenter", "onboarding").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_that_cannot_be_taken_over_is_a_failed_channel_and_takes_no_genesis_block_until_it_is_removed() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    for channel in [CHANNEL, OTHER] {
        let chain = orderers.data(1).join("chains").join(channel);
        fs::create_dir_all(&chain).unwrap();
        fs::write(chain.join("blockfile_000000"), b"\x03\xff\xff\xff\x03\xff\xff\xff").unwrap();
    }
    let configured = orderers.data(1).join("genesis.block");
    fs::write(&configured, &orderers.genesis).unwrap();
    orderers.set(1..=1, "ORDERER_BFT_CHANNELS", &format!("[{}]", configured.display()));
    orderers.start_again(1).await;
    orderers.wait_for_reason(1, "it cannot be taken over").await;
    orderers.assert_sends_away(1, "out of service").await;
    assert_eq!(orderers.info(1).await["status"], "failed");

    let refused = join(orderers.admin(1), &orderers.genesis).await;
    assert!(refused.status == 400 && refused.text().contains("fork it"), "{}", refused.text());
    for channel in [CHANNEL, OTHER] {
        assert_eq!(delete(orderers.admin(1), channel).await.status, 204);
    }
    assert_eq!(join(orderers.admin(1), &orderers.genesis).await.status, 201);
    orderers.order(1, 1).await;
    orderers.stop(1, Signal::SIGTERM).await;
    orderers.start_again(1).await;
    orderers.wait_until_ready(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_of_which_fabric_has_left_only_the_log_takes_no_genesis_block_until_that_is_moved_away() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    let log = std::path::Path::new(&orderers.environment(1)["ORDERER_CONSENSUS_WALDIR"]).join(CHANNEL);
    let chains = orderers.data(1).join("chains");
    for folder in [&chains.join(CHANNEL), &chains.join(OTHER), &log] {
        fs::create_dir_all(folder).unwrap();
    }
    fs::write(log.join("0000000000000001.wal"), "").unwrap();
    // Without any chain the node would not start.
    fs::write(chains.join(OTHER).join("blockfile_000000"), [3, 0, 0, 9]).unwrap();
    let said = orderers.command(1, &["rehearse"]).unwrap_err();
    assert!(said.contains(&format!("{CHANNEL}: WARNING: Fabric's orderer has left")), "{said}");

    let configured = orderers.data(1).join("genesis.block");
    fs::write(&configured, &orderers.genesis).unwrap();
    orderers.set(1..=1, "ORDERER_BFT_CHANNELS", &format!("[{}]", configured.display()));
    orderers.start_again(1).await;
    orderers.wait_for_page(1, "/status.json", "if-a-chain-is-missing").await;
    assert_eq!(delete(orderers.admin(1), OTHER).await.status, 204);
    let refused = join(orderers.admin(1), &orderers.genesis).await;
    assert!(refused.status == 400 && refused.text().contains("write-ahead log"), "{}", refused.text());

    fs::rename(&log, orderers.file("old-log")).unwrap();
    assert_eq!(join(orderers.admin(1), &orderers.genesis).await.status, 201);
    orderers.order(1, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lacks_one_of_its_channels_holds_up_a_runbook_until_that_is_removed_everywhere() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.join_other().await;
    orderers.wait_until_ready(1).await;
    // As after a restore from a backup that is older than the channel.
    assert_eq!(delete(orderers.admin(1), OTHER).await.status, 204);
    let is_told = async || Ok(get(orderers.operations(1), "/readyz?all").await.text().contains("has not joined it"));
    wait_until("the channel is missed", is_told).await.unwrap();
    assert_eq!(orderers.readyz(1, ["", "?all"]).await, [200, 503]);
    assert_eq!(delete(orderers.admin(1), CHANNEL).await.status, 204);
    assert_eq!(orderers.wait_for_page(1, "/ok-to-stop", "has not joined it").await, 503);
    assert_eq!(join(orderers.admin(1), &orderers.genesis).await.status, 201);
    for id in 2..=4 {
        assert_eq!(delete(orderers.admin(id), OTHER).await.status, 204);
    }
    orderers.wait_until_ready(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_channel_that_only_dead_members_had_is_not_missed() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.join_other().await;
    assert_eq!(delete(orderers.admin(1), OTHER).await.status, 204);
    orderers.wait_for_page(1, "/ok-to-stop", "has not joined it").await;
    orderers.kill(3);
    orderers.kill(4);
    assert_eq!(delete(orderers.admin(2), OTHER).await.status, 204);
    let is_quiet = async || Ok(!get(orderers.operations(1), "/ok-to-stop").await.text().contains("has not joined it"));
    wait_until("the channel is not missed", is_quiet).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_that_is_ready_and_has_forgotten_a_group_holds_up_the_stop_of_the_next() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.turn_to(OTHER, orderers.genesis_of(OTHER));
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 5).await;
    let may_stop = async |orderers: &Orderers| Ok(get(orderers.operations(2), "/ok-to-stop").await.status == 200);
    wait_until("node 2 may stop", async || may_stop(&orderers).await).await.unwrap();

    orderers.kill(1);
    orderers.wipe(1);
    orderers.start_again(1).await;
    assert_eq!(join(orderers.admin(1), &orderers.bft_genesis(&[1])).await.status, 201);
    orderers.wait_until_ready(1).await;
    assert_eq!(orderers.wait_for_page(1, "/ok-to-stop", "pauses whenever this node is away").await, 503);
    assert_eq!(orderers.wait_for_page(1, "/ok-to-stop?may-pause", r#""status":"OK""#).await, 200);
    assert_eq!(orderers.wait_for_page(2, "/ok-to-stop?may-pause", "do no work for it (node 1)").await, 503);

    assert_eq!(join(orderers.admin(1), &orderers.genesis).await.status, 201);
    wait_until("node 2 may stop again", async || may_stop(&orderers).await).await.unwrap();
    orderers.kill(2);
    sent.extend(orderers.order(3, 5).await);
    orderers.check_chain_at(&[1, 3, 4], &sent).await;
}

impl Orderers {
    /// Joins a second channel of the same nodes, and gives its user.
    async fn join_other(&self) -> EnvelopeFactory {
        for id in 1..=4 {
            assert_eq!(join(self.admin(id), &self.genesis_of(OTHER)).await.status, 201);
        }
        let (msp, msp_id) = self.keys.user();
        let user = EnvelopeFactory::load(ChannelId::new(OTHER).unwrap(), &msp, msp_id).unwrap();
        self.order_from(&user, 1, 1, 10).await;
        user
    }

    async fn readyz<const N: usize>(&self, id: u16, queries: [&str; N]) -> [u16; N] {
        let mut statuses = [0; N];
        for (status, query) in statuses.iter_mut().zip(queries) {
            *status = get(self.operations(id), &format!("/readyz{query}")).await.status;
        }
        statuses
    }

    /// Waits for this verdict on the test channel. Broadcast, `osnadmin`, `/readyz` and the gauge must then say the
    /// same, with these words.
    pub async fn all_signals_say(&self, id: u16, state: &str, reason: &str, words: &str) {
        let ask = async || {
            let all = self.section(id, "service").await;
            all.as_array().unwrap().iter().find(|it| it["channel"] == CHANNEL).unwrap().clone()
        };
        let mut verdict = Value::Null;
        let is_reached = async || {
            verdict = ask().await;
            if verdict["state"] != state || verdict["reason"] != reason || !verdict.to_string().contains(words) {
                return Ok(false);
            }
            let ((answered, why), info) = (self.answer(id).await, self.info(id).await);
            let ready = get(self.operations(id), &format!("/readyz?channel={CHANNEL}")).await;
            assert_eq!(answered, Status::ServiceUnavailable, "{why}");
            // The cause names members, so it changes when a late one is heard.
            if ask().await["cause"] != verdict["cause"] {
                return Ok(false);
            }
            let text = format!("{}. {}", verdict["cause"].as_str().unwrap(), verdict["remedy"].as_str().unwrap());
            assert!(why.contains("try another one") && why.contains(&text), "{why}");
            let status = if state == "stuck" { "failed" } else { "onboarding" };
            assert!(info["status"] == status && info["reason"] == text, "{info}");
            assert!(ready.status == 503 && ready.json()["components"][1]["reasons"][0] == text, "{}", ready.text());
            Ok(true)
        };
        let waited = wait_until(reason, is_reached).await;
        assert!(waited.is_ok(), "orderer {id}: {verdict}");
        let gauge =
            format!("ordering_channel_serving{{channel=\"{CHANNEL}\",state=\"{state}\",reason=\"{reason}\"}} 0\n");
        assert!(get(self.operations(id), "/metrics").await.text().contains(&gauge), "{gauge}");
    }
}

/// Each write to the ledger takes 2 s, for as long as the result lives. None if the node cannot be traced.
///
/// The group must be faster than that even on a busy machine, where it cuts only one or two blocks a second.
async fn slow_down_ledger(orderers: &Orderers, id: u16) -> Option<Process> {
    let files = [orderers.data(id).join(format!("ledger/{CHANNEL}/blocks-000000.seg"))];
    delay(orderers, id, WRITES, Duration::from_secs(2), &files).await
}

/// The same for any system calls: those on these files, or all if none is named.
pub(super) async fn delay(
    orderers: &Orderers,
    id: u16,
    calls: &str,
    by: Duration,
    files: &[PathBuf],
) -> Option<Process> {
    let mut command = Command::new("strace");
    command.args(["-f", "-o", "/dev/null", "-p", &orderers.process(id).id().to_string()]);
    for file in files {
        command.arg("-P").arg(file);
    }
    command.args(["-e", &format!("trace={calls}"), "-e", &format!("inject={calls}:delay_enter={}", by.as_micros())]);
    let log = orderers.file(&format!("strace-{id}.log"));
    let mut strace = Process::start("strace", &mut command, log.as_ref()).ok()?;
    let is_attached = async || strace.ensure_running().map(|()| strace.log().contains("attached"));
    wait_until("strace is attached", is_attached).await.ok()?;
    Some(strace)
}

const WRITES: &str = "pwrite64,pwritev,pwritev2,write,writev";
const SYNCS: &str = "fdatasync";

const OTHER: &str = "other";
