//! No property is violated in a sample of simulated worlds.
//! The sample has to do enough work. A seed that runs twice has equal hashes.
#![allow(clippy::unwrap_used)]

mod endurance;
mod lives;
mod scenarios;

use simulator::Options;
use simulator::campaign::{Campaign, Summary};
use simulator::service::scripts;
use skips::deadline::InTime as _;

/// Runs it, and insists that no world failed.
fn run(campaign: &Campaign) -> Summary {
    let summary = campaign.run(|_| {}).unwrap();
    println!("{}", summary.report());
    let failures: Vec<String> =
        summary.failures.iter().map(|(seed, failure)| format!("{failure}\n  {}", campaign.replay(*seed))).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    summary
}

/// Leaders that have ordered what the channel forbids are refused: nothing of it is in a block (the checker
/// *permission* looks at each), they lose their regency, and order goes on.
#[test]
#[ignore = "long tier: slow"]
fn nothing_that_the_rules_of_the_channel_forbid_is_smuggled_into_it() {
    let campaign = Campaign {
        from: 0,
        seeds: 40,
        jobs: 2,
        is_once: true,
        options: Options { actor: Some("smuggler".to_owned()), ..Options::default() },
        failures_max: 3,
    };
    let summary = run(&campaign);
    let counts = &summary.counts;
    assert_eq!(counts.tricks.len(), 8, "every kind is tried: {:?}", counts.tricks);
    assert!(counts.regency_changes >= 40 && counts.configurations >= 40, "{counts:?}");
}

/// Worlds that once failed, for as long as a seed still draws them. Each is one bug, said beside it.
const ONCE_FAILED: [(u64, &str); 10] = [
    (42_412, "after a transfer and a restart, a replica withheld decisions that no stable checkpoint covered"),
    (
        47_556,
        "two checkpoints that could not become stable took the place of the one that the rest of the quorum needed",
    ),
    (
        7_008_745,
        "replicas that only crash: a frontend took a block on the word of a node that had cut it while it recovered, and \
         what is cut then was kept from the checkers",
    ),
    (
        7_021_252,
        "a hand-over before the first fault: all founders still counted towards f, so one tentative signature passed for those \
         of a quorum",
    ),
    (
        8_012_295,
        "power failed before the newest checkpoint was stable: after their restart nobody gave the stable one before it to those \
         whom no log helps",
    ),
    (
        8_013_985,
        "nodes used up numbers for requests that their replicas refused under overload, and could never ask for a cut again",
    ),
    (
        53_706,
        "an adversary showed a SYNC without the STOPDATA that bound the leader: a replica took it for the leader's, and accused it of what it had to propose",
    ),
    (
        63_359,
        "a replica spoke again, and the next disk was lost before it was given the one request that only that disk still held",
    ),
    (2_954, "all nodes ended on a full disk while they delivered, and the simulator missed what they had ordered"),
    (
        3_610,
        "all nodes ended on a full disk behind a block that they had stored, and the simulator did not know who had cut it",
    ),
];

#[test]
fn worlds_that_once_failed_hold() {
    run_those_that_once_failed(true);
}

#[test]
#[ignore = "long tier: slow"]
fn worlds_that_once_failed_run_alike_twice() {
    run_those_that_once_failed(false);
}

fn run_those_that_once_failed(is_once: bool) {
    for (seed, what) in ONCE_FAILED {
        println!("seed {seed}: {what}");
        run(&Campaign { from: seed, seeds: 1, jobs: 1, is_once, options: Options::default(), failures_max: 1 });
    }
}

/// Their `f` is 0, and no seed draws them by itself.
#[test]
fn groups_of_two_and_three_acknowledge_with_two_holders() {
    for (n, is_crash_only) in [(2, false), (2, true), (3, false)] {
        let options = Options { n: Some(n), is_crash_only, ..Options::default() };
        let summary = run(&Campaign { from: 0, seeds: 2, jobs: 2, is_once: true, options, failures_max: 1 });
        assert!(summary.counts.acknowledged > 0);
    }
}

#[test]
fn a_world_runs_alike_twice() {
    run(&Campaign { from: 0, seeds: 3, jobs: 1, is_once: false, options: Options::default(), failures_max: 1 });
}

#[test]
fn sixteen_worlds_hold_every_property_and_become_quiescent() {
    run(&Campaign { from: 0, seeds: 16, jobs: 2, is_once: true, options: Options::default(), failures_max: 3 });
}

#[test]
#[ignore = "long tier: slow"]
fn a_hundred_worlds_hold_every_property_and_become_quiescent() {
    let campaign =
        Campaign { from: 0, seeds: 120, jobs: 2, is_once: true, options: Options::default(), failures_max: 3 };
    let summary = run(&campaign);
    summary.check_averages().unwrap();
    assert!(summary.counts.proposals_lost >= campaign.seeds / 10, "leaders forget what they proposed");
    assert!(summary.counts.worlds["level raised"] >= campaign.seeds / 10, "{:?}", summary.counts.worlds);
    assert!(summary.counts.worlds.contains_key("level raised twice"), "{:?}", summary.counts.worlds);
}

#[test]
fn histories_of_a_map_are_linearizable_with_adversaries_lost_disks_and_changes_of_members() {
    let options = Options { is_service: true, ..Options::default() };
    let campaign = Campaign { from: 0, seeds: 12, jobs: 2, is_once: true, options, failures_max: 3 };
    let summary = run(&campaign);
    summary.check_averages().unwrap();
    for fault in ["liar", "wiped disk", "member replaced", "all members replaced", "session ended"] {
        assert!(summary.counts.faults.contains_key(fault), "{fault}");
    }
    run(&Campaign { seeds: 1, is_once: false, ..campaign });
}

/// For as long as this seed draws it: two of three new members would lose their disks before their group has begun.
#[test]
fn a_disk_that_a_joining_member_has_lost_counts_among_the_faults_of_its_group() {
    let options = Options { is_service: true, ..Options::default() };
    run(&Campaign { from: 1826, seeds: 1, jobs: 1, is_once: true, options, failures_max: 1 });
}

/// Berger, Reiser and Bessani, "Making Reads in BFT State Machine Replication Fast, Linearizable, and Live", SRDS 2021:
/// a client that needs `2f + 1` replies never finishes if the leader isolates `f` correct replicas and does not reply.
#[test]
fn berger_reiser_bessani_a_leader_that_isolates_replicas_blocks_neither_reads_nor_writes() {
    for (n, is_cut_off) in [(4, false), (4, true), (7, true)] {
        let scripts::Attacked { during, outcome } = scripts::isolating_leader(n, is_cut_off).unwrap();
        println!("{n} members, cut off: {is_cut_off}: {:?}", during.service);
        assert_eq!(outcome.violation, None);
        let count = |what| during.service.get(what).copied().unwrap_or_default();
        assert!(count("writes") >= 10 && count("ordered reads") + count("unordered reads") >= 20);
        // Without the isolated members no quorum answers alike, so these reads have finished by being ordered.
        assert!(!is_cut_off || count("ordered reads") >= 20);
    }
}

#[test]
fn an_old_group_runs_until_the_next_has_begun_although_all_have_heard_of_the_change() {
    assert_eq!(scripts::change_known_by_hearsay().unwrap().violation, None);
}

#[test]
fn writes_go_on_while_a_change_waits_for_the_last_newcomer_and_the_change_is_made_afterwards() {
    let scripts::Attacked { during, outcome } = scripts::change_before_the_last_newcomer_serves().unwrap();
    assert_eq!(outcome.violation, None);
    assert!(during.service.get("writes").is_some_and(|writes| *writes >= 5), "{:?}", during.service);
    assert!(outcome.counts.service.contains_key("changes of the members"), "{:?}", outcome.counts.service);
}

#[test]
fn a_single_seed_reports_the_time_that_it_took() {
    let output =
        std::process::Command::new(env!("CARGO_BIN_EXE_simulator")).args(["--seed", "17"]).output_in_time().unwrap();
    let report = String::from_utf8(output.stdout).unwrap();
    // That is the rate of a time of zero. No world ends within a millisecond.
    assert!(report.contains(" per second)") && !report.contains("(1000.0 per second)"), "{report}");
}

#[test]
fn a_reader_that_has_closed_the_pipe_changes_no_exit_code() {
    for (arguments, code) in [("--scenario list", 0), ("mutants --list", 0), ("--scenario unknown", 2)] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_simulator"));
        command.args(arguments.split(' ')).stdout(writer.try_clone().unwrap()).stderr(writer);
        assert_eq!(command.status_in_time().unwrap().code(), Some(code), "{arguments}");
    }
}
