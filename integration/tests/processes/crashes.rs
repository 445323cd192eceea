//! Power failures of nodes, as far as a process can have one: SIGKILL under load. Short forms of what the `campaign`
//! program does at length.

use std::time::Duration;

use integration::campaign::{
    AbsentPlan, FullDiskPlan, HandOverPlan, KillingsPlan, LeaderFault, LeaderPlan, WipedPlan, absent, full_disk,
    hand_over, killings, leader, wiped,
};
use integration::client::{Load, LoadPlan};
use integration::dev_network::DevNetwork;
use integration::machine::loop_disk::LoopDisk;
use integration::machine::ports::free_ports;
use integration::material::Cutting;
use integration::network::Network;
use integration::site::{NodeId, STEP_TIMEOUT, wait_until};
use integration::skip::say_skipped;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use orderer_node::status::OrderingReport;
use replica_host::settings::WrittenSettings;

use super::chains::chain_after;

/// Only the killed leader may be replaced, so the others may stall for 4 s. `campaign kill-leader` measures the gap.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_killed_leader_is_replaced_comes_back_and_votes_again() {
    let (load, plan) = (LoadPlan { rate_per_s: 8, ..LOAD }, three_leaders(LeaderFault::Kill));
    let decision_time = Some(Duration::from_secs(2));
    let plan =
        LeaderPlan { rounds: 2, load, gap_max: STEP_TIMEOUT, gap_median_max: STEP_TIMEOUT, decision_time, ..plan };
    print!("{}", leader(&plan).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: idle-machine"]
async fn a_stopped_leader_is_replaced_in_time_and_corrected_without_another_regency_change_when_it_goes_on() {
    let plan = LeaderPlan { decision_time: Some(Duration::from_millis(400)), ..three_leaders(LeaderFault::Stop) };
    print!("{}", leader(&plan).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dead_leader_of_an_idle_group_is_replaced_before_a_client_comes() {
    let port = free_ports(4).unwrap().to_string();
    let network = DevNetwork::start(&["--base-port", &port]).await.unwrap();
    let leader = idle_regency(&network).await.leader;
    let (dead, living) = (NodeId::from(leader) + 1, NodeId::from((leader + 1) % 4) + 1);
    kill(Pid::from_raw(network.file().nodes[dead as usize - 1].pid.cast_signed()), Signal::SIGKILL).unwrap();
    wait_until("a living node leads", async || {
        let ordering = network.ordering(living).await?;
        Ok(ordering.leader != leader && ordering.is_synced)
    })
    .await
    .unwrap();
}

/// A node counts each regency that begins by its reason, which is `stalled` if the leader before it timed out.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn seven_nodes_pass_over_the_dead_successor_of_a_dead_leader_without_a_second_timeout() {
    let port = free_ports(7).unwrap().to_string();
    let network = DevNetwork::start(&["--base-port", &port, "--nodes", "7"]).await.unwrap();
    let before = idle_regency(&network).await;
    let dead = [(before.leader + 1) % 7, before.leader].map(|replica| NodeId::from(replica) + 1);
    let living: Vec<NodeId> = network.ids().into_iter().filter(|id| !dead.contains(id)).collect();
    let count = async |reason: &str| {
        let mut sum = 0;
        for &id in &living {
            sum += network.ordering(id).await.unwrap().regency_changes[reason];
        }
        sum
    };
    let absent_before = count("absent").await;

    for id in dead {
        kill(Pid::from_raw(network.file().nodes[id as usize - 1].pid.cast_signed()), Signal::SIGKILL).unwrap();
    }
    // Not earlier: only an idle group is sure to keep its leader until that is killed.
    let load = Load::start(&network, &living[..2], LoadPlan { rate_per_s: 10, ..LOAD }).unwrap();
    wait_until("a living node leads", async || {
        let ordering = network.ordering(living[0]).await?;
        Ok(ordering.regency >= before.regency + 2 && ordering.is_synced)
    })
    .await
    .unwrap();
    load.wait_for_more(10).await.unwrap();
    let outcome = load.stop().await.unwrap();
    outcome.check(&chain_after(&network, &living, &outcome).await).unwrap();
    assert!(count("absent").await > absent_before, "{:?}", network.ordering(living[0]).await.unwrap());
}

/// Nobody has to wait for a timeout, so the timeout is the bound.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn the_lead_is_handed_over_by_name_without_a_timeout_or_an_accusation() {
    let gap_max = Duration::from_secs(20);
    let plan = HandOverPlan { rounds: 3, load: LOAD, gap_max, decision_time: Some(gap_max) };
    print!("{}", hand_over(&plan).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_that_lost_its_disk_catches_up_and_votes_again_for_one_regency_change() {
    let load = LoadPlan { rate_per_s: 25, ..LOAD };
    let plan = WipedPlan { rounds: 1, blocks_before: 50, load, decision_time: Some(Duration::from_secs(5)) };
    print!("{}", wiped(&plan).await.unwrap());
}

/// Both ways in which a disk can be full, once each; `campaign full-disk` does it twenty times.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: recovery"]
async fn four_nodes_on_one_disk_go_on_by_themselves_after_it_was_full_and_lose_nothing() {
    if let Err(error) = LoopDisk::make() {
        return say_skipped(&format!("four nodes on a full disk: no disk can be made here: {error:#}"));
    }
    print!("{}", full_disk(&FullDiskPlan { rounds: 2, load: LOAD }).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn nothing_acknowledged_is_lost_and_nothing_forks_when_nodes_are_killed_at_random_points() {
    let plan = KillingsPlan { rounds: 5, seed: SEED, load: LOAD, settings: WrittenSettings::default() };
    print!("{}", killings(&plan).await.unwrap());
}

/// Blocks reach clients before they are decided, and several decisions are in flight whenever a node dies.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn nothing_acknowledged_is_lost_and_nothing_forks_when_blocks_leave_before_they_are_decided() {
    let settings = WrittenSettings { window: Some(4), tentative: Some(true), ..WrittenSettings::default() };
    print!("{}", killings(&KillingsPlan { rounds: 4, seed: SEED, load: LOAD, settings }).await.unwrap());
}

/// A collector whose blocks were fetched for it must give credit for the following ones, also while more arrive.
/// The node can gain on the others only while the machine has time to spare.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: idle-machine"]
async fn a_node_that_missed_a_thousand_blocks_catches_up_in_bounded_memory_while_the_others_go_on() {
    let plan = AbsentPlan {
        blocks: 1000,
        message_count_max: 1,
        load: LoadPlan { rate_per_s: 15, ..LOAD },
        resident_bytes_max: 256 << 20,
        timeout: 2 * STEP_TIMEOUT,
    };
    print!("{}", absent(&plan).await.unwrap());
}

/// SIGTERM is the orderly way: the node says so and ends well.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_told_to_stop_ends_in_good_order() {
    let mut network = Network::start(&Cutting::default()).await.unwrap();
    let node = network.take(2).unwrap();
    let status = node.stop(Signal::SIGTERM, STEP_TIMEOUT).unwrap();
    assert!(status.success(), "{status}");
    assert!(network.log(2).contains("stopping"), "{}", network.log(2));
}

/// Waits until all nodes vote in one regency and are idle.
async fn idle_regency(network: &DevNetwork) -> OrderingReport {
    let mut before = network.ordering(1).await.unwrap();
    wait_until("all nodes vote in one regency and are idle", async || {
        before = network.ordering(1).await?;
        let mut are_alike = true;
        for id in network.ids() {
            let ordering = network.ordering(id).await?;
            are_alike &= ordering.regency == before.regency && ordering.is_synced && !ordering.is_silent;
            are_alike &= ordering.pending_requests == 0;
        }
        Ok(are_alike)
    })
    .await
    .unwrap();
    before
}

/// The machine may be slow. The part `campaigns` of the long tier holds the nodes to the promise itself.
fn three_leaders(fault: LeaderFault) -> LeaderPlan {
    LeaderPlan {
        fault,
        rounds: 3,
        away: Duration::from_secs(1),
        load: LoadPlan { rate_per_s: 25, ..LOAD },
        gap_max: 3 * LeaderPlan::promise(),
        gap_median_max: 3 * LeaderPlan::promise(),
        decision_time: None,
    }
}

const LOAD: LoadPlan = LoadPlan { rate_per_s: 100, data_bytes: 200 };
const SEED: u64 = 1;
