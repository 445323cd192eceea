//! Golden scripts: examples of the protocol whose traces are compared word for word.
//!
//! `golden/` has a folder of scripts for each topic. A line at the margin makes something happen; the lines indented
//! under it are what the real core does then. Read the files in the order of their numbers. A change of the protocol
//! shows as a change of these texts: run with `UPDATE_GOLDEN=1` and look at the difference.

mod command;
mod golden;
mod name;
mod node;
mod notation;
mod stage;
mod trace;

macro_rules! scripts {
    ($($name:ident),* $(,)?) => {
        $(#[test] fn $name() { golden::run(stringify!($name)); })*
        const SCRIPTS: &[&str] = &[$(stringify!($name)),*];
    };
}

scripts! {
    normal_case,
    late_replica,
    missing_body,
    equivocation,
    restart_in_the_middle_of_a_vote,
    mute_leader,
    stop_storm,
    written_by_a_quorum,
    decided_by_one_replica,
    bound_by_the_sync,
    unbound_instance,
    old_leader_returns,
    stopdata_replay,
    checkpoint,
    transfer,
    wiped_replica,
    weights,
    window,
    slow_leader,
    starved_client,
    tentative,
    crash_only,
    hand_over,
    window_and_an_adversary,
    window_and_late_messages,
    window_of_replicas_that_crash,
    window_and_a_false_last_delivery,
    body_held_by_two,
    lost_disk_in_a_young_group,
    lost_disk_and_late_messages,
    hand_over_obeyed_by_one,
    lost_disk_after_restarts,
    lost_disk_while_founding,
    restart_while_founding,
    sync_exchanged_for_a_body,
}

#[test]
fn every_script_in_the_folder_is_run() {
    let files: Vec<String> = golden::files().into_iter().map(|(name, _)| name).collect();
    assert_eq!(files, SCRIPTS);
}
