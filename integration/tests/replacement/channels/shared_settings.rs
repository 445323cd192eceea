//! The shared settings of a channel change while clients send.

mod manual;

use std::fs;
use std::process::Command;
use std::time::Duration;

use clap::Parser as _;
use fabric_proto::common::Status;
use integration::binary::{frontend_shim, programs};
use integration::client::answer;
use integration::geo::args::{GeoArgs, GeoCommand};
use integration::geo::plan_finding::plan;
use integration::site::wait_until;
use integration::standalone::StandaloneFrontend;

use crate::admin::{delete, join};
use crate::channels::quiescence::{QUIESCENCE_TIME, SHORT_QUIESCENCE};
use crate::clients::Clients;
use crate::orderers::{CHANNEL, Orderers};
use crate::upgrades::levels::LEVEL;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn settings_change_again_and_again_while_clients_send_and_nothing_is_lost_or_ordered_twice() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.give_sockets();
    orderers.set(1..=4, WINDOW, "2");
    orderers.set(1..=5, QUIESCENCE_TIME, &format!("{SHORT_QUIESCENCE:?}"));
    orderers.set(1..=3, LEVEL, "4");
    orderers.set(4..=4, LEVEL, "1");
    for id in 1..=4 {
        orderers.start_again(id).await;
        for genesis in [orderers.genesis.clone(), orderers.genesis_of(BYSTANDER)] {
            assert_eq!(join(orderers.admin(id), &genesis).await.status, 201);
        }
    }
    let mut sent = orderers.order(1, 1).await;
    let at_nodes = Clients::wandering(&orderers, &[1, 2], 2, PAUSE);
    let first_group = orderers.section(1, "ordering").await[0]["group"].as_str().unwrap().to_owned();

    refusals(&orderers).await;
    orderers.set(4..=4, LEVEL, "4");
    orderers.crash(4).await;
    let has_risen = async || Ok(orderers.section(4, "levels").await[0]["level"] == 4);
    wait_until("the group is at level 4", has_risen).await.unwrap();

    // Node 4 misses the first change.
    orderers.kill(4);
    let report = orderers.propose(1, "--window 4 --checkpoint-interval 7").unwrap();
    assert!(report.contains("now:      window 2; checkpoint interval 150"), "{report}");
    assert!(report.contains("new: shared setting window = 4") && !report.contains("WARNING"), "{report}");
    orderers.send_proposal(1).await;
    let shown = orderers.shows(&orderers.socket(1), "named in config block").await;
    assert!(shown.contains("in orderer.yaml: Window: 4; CheckpointInterval: 7\n"), "{shown}");
    let source = shown.lines().next().unwrap().to_owned();
    orderers.start_again(4).await;
    orderers.shows(&orderers.socket(4), &source).await;
    let has_checkpoint = async || {
        let stable = group(&orderers, 4).await["stable_checkpoint"].as_u64();
        Ok(stable.is_some_and(|instance| instance % 7 == 0))
    };
    wait_until("a checkpoint at the new interval is stable", has_checkpoint).await.unwrap();
    assert_eq!(orderers.said(1).matches("the channel's settings override the local file").count(), 1);
    let status = orderers.shell(&orderers.socket(1), "orderer status --socket $socket").unwrap();
    assert!(status.contains(": settings named in config block") && status.contains("\n  window 2\n"), "{status}");

    file_follows(&mut orderers, &first_group).await;
    sent.extend(orderers.order(3, 3).await);

    // A new frontend with the default file begins at block 0, when the group that ordered the first blocks has ended.
    for id in [1, 2, 4] {
        assert_eq!(delete(orderers.admin(id), BYSTANDER).await.status, 204);
    }
    for id in 1..=4 {
        let has_ended = async || Ok(orderers.section(id, "ended_groups").await[0].is_string());
        wait_until("the first group has ended", has_ended).await.unwrap();
    }
    let keys = orderers.keys.orderer(1);
    let mut frontend = StandaloneFrontend::start_with(&frontend_shim().unwrap(), &keys, &orderers.genesis).unwrap();
    orderers.shows(&frontend.file("status.sock").display().to_string(), &source).await;
    orderers.frontend = Some(frontend.endpoints().unwrap()[0].clone());
    let at_frontend = Clients::wandering(&orderers, &[1], 1, PAUSE);
    orderers.frontend = None;

    // A node with the default file becomes a consenter. The settings stay, with the block that named them.
    orderers.start_again(5).await;
    assert_eq!(join(orderers.admin(5), &orderers.config_block(1).await.unwrap()).await.status, 201);
    orderers.wait_for_relation(5, "follower", "active").await;
    let described = orderers.described(5, 5);
    let add = ["consenter", "add", "--id", "5"].into_iter().chain(described.iter().map(String::as_str));
    orderers.change(1, &add.collect::<Vec<_>>()).await;
    orderers.shows(&orderers.socket(5), &source).await;

    orderers.propose_by(2, &planned(&orderers).await).unwrap();
    orderers.send_proposal(2).await;
    sent.extend(all_order_under(&orderers, "window = 16\n  tentative = true\n  checkpoint_interval = 7").await);
    assert_eq!(group(&orderers, 5).await["settings"]["heavy"].as_array().unwrap().len(), 2);

    assert!(orderers.propose(1, "--fault-model crash --delta 0").unwrap_err().contains("the setting tentative"));
    let report = orderers.propose(1, "--fault-model crash --delta 0 --tentative false --leaders 2").unwrap();
    assert!(report.contains("WARNING: with fault model crash"), "{report}");
    orderers.send_proposal(1).await;
    sent.extend(all_order_under(&orderers, "fault_model = \"crash\"").await);
    orderers.propose(1, "--fault-model byzantine --window 3").unwrap();
    orderers.send_proposal(1).await;
    sent.extend(all_order_under(&orderers, "window = 3").await);

    // A frontend that starts again does not need the first settings, and neither does a node without a disk.
    let socket = frontend.file("status.sock").display().to_string();
    orderers.shows(&socket, "window = 3").await;
    frontend.restart().unwrap();
    orderers.shows(&socket, "window = 3").await;
    sent.extend(at_frontend.stop().await);
    sent.extend(at_nodes.stop().await);
    orderers.kill(4);
    orderers.wipe(4);
    orderers.set(4..=4, WINDOW, "1");
    orderers.start_again(4).await;
    assert_eq!(join(orderers.admin(4), &orderers.config_block(1).await.unwrap()).await.status, 201);
    sent.extend(all_order_under(&orderers, "window = 3").await);

    let height = orderers.check_chain_at(&[1, 2, 3, 4, 5], &sent).await;
    wait_until("the frontend has all blocks", async || Ok(frontend.height().await >= height)).await.unwrap();
    (1..=5).for_each(|id| assert!(!orderers.said(id).contains("no correct replica does this")));
}

async fn refusals(orderers: &Orderers) {
    assert!(orderers.shows(&orderers.socket(1), "from the local file").await.contains("window = 2"));
    for (wish, why) in [
        ("--window 33", "window must be from 1 to 32"),
        ("--delta 1 --heavy 1,2", "is for 5 consenters"),
        ("--leaders 9", "leaders names consenter 9"),
    ] {
        let refusal = orderers.propose(1, wish).unwrap_err();
        assert!(refusal.contains(why) && !fs::exists(orderers.file("update.pb")).unwrap(), "{refusal}");
    }
    assert!(orderers.propose(1, "--window 4").unwrap().contains("WARNING: the channel is at level 1"));
    let (status, why) = answer(&orderers.endpoint(1), orderers.proposal()).await.unwrap();
    assert!(status == Status::ServiceUnavailable && why.contains("set BFT.Ordering.Level to 4"), "{why}");
}

/// The operator of node 3 puts the new values into its file. That works once no channel needs the old ones.
async fn file_follows(orderers: &mut Orderers, first_group: &str) {
    orderers.shows(&orderers.socket(3), "named in config block").await;
    orderers.kill(3);
    orderers.set(3..=3, WINDOW, "4");
    orderers.launch(3, Command::new(programs().unwrap().join("orderer")));
    assert!(!orderers.wait_for_end(3).await.success());
    assert!(orderers.said(3).contains("Leaders: []; Window: 2; Tentative: false"), "{}", orderers.said(3));
    orderers.set(3..=3, WINDOW, "2");
    orderers.start_again(3).await;
    assert_eq!(delete(orderers.admin(3), BYSTANDER).await.status, 204);
    orderers.set(3..=3, WINDOW, "4");
    orderers.set(3..=3, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "7");
    orderers.crash(3).await;
    assert!(!orderers.shows(&orderers.socket(3), "named in config block").await.contains("note"));
    let quiescent = orderers.section(3, "resting_groups").await;
    assert!(
        quiescent[0].as_str().is_some_and(|id| first_group.starts_with(id)),
        "its former group is lost: {quiescent}"
    );
}

/// The command that the planner prints for the round trips that the five consenters have measured.
async fn planned(orderers: &Orderers) -> String {
    let mut words = ["geo", "plan", "--requests", "10", "--channel", CHANNEL, "--status"].map(str::to_owned).to_vec();
    words.extend((1..=5).map(|id| orderers.file(&format!("{id}.json"))));
    let arguments = GeoArgs::parse_from(words);
    let GeoCommand::Plan(asked) = &arguments.command else { unreachable!() };
    let mut finding = Err(anyhow::anyhow!("not tried"));
    let has_plan = async || {
        for id in 1..=5 {
            let line = format!("orderer status --socket $socket --json > {id}.json");
            orderers.shell(&orderers.socket(id), &line).unwrap();
        }
        finding = plan(&arguments.world.conditions()?, asked);
        Ok(finding.is_ok())
    };
    drop(wait_until("all links are measured", has_plan).await);
    finding.unwrap().data["configuration"].as_str().unwrap().lines().next().unwrap().to_owned()
}

/// Each node shows these settings, and then takes an envelope.
async fn all_order_under(orderers: &Orderers, settings: &str) -> Vec<bytes::Bytes> {
    let mut sent = Vec::new();
    for id in 1..=5 {
        orderers.shows(&orderers.socket(id), settings).await;
        sent.extend(orderers.order(id, 1).await);
    }
    sent
}

/// The status of the channel's group at a node.
async fn group(orderers: &Orderers, id: u16) -> serde_json::Value {
    let groups = orderers.section(id, "ordering").await;
    let has_channel = |group: &&serde_json::Value| group["channels"].as_array().unwrap().contains(&CHANNEL.into());
    groups.as_array().unwrap().iter().find(has_channel).cloned().unwrap_or_default()
}

pub const WINDOW: &str = "ORDERER_BFT_ORDERING_WINDOW";
const BYSTANDER: &str = "bystander";
const PAUSE: Duration = Duration::from_millis(400);
