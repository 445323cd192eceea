//! Model-checks a second specification of the synchronization phase.
//!
//! [`synchronization`] is written from the text of `docs/internals/leader-change.md` and the thesis and uses nothing of
//! this crate, nor of the model beside it: read it and the text side by side. `stateright` explores all states within
//! the bounds. With all rules no group breaks a promise; without some of them the tests name the length of the shortest
//! story that breaks one. This is the one of a group of four in which 3 lies, two instances are open at once, and a
//! last delivery is proven alone:
//!
//! ```text
//! i1: a quorum writes the batch of r0, accepted by []        only the adversary has seen the certificate
//! i2: a quorum writes the batch of r0, accepted by [0, 1]    decided, since the adversary accepts whatever helps
//! the next regency begins                                    nobody mentions the certificate
//! i1: a quorum writes the batch of r1, accepted by [0, 1]    decided
//! 0 delivers its next instance
//! 0 delivers its next instance
//! the next regency begins                                    0 proves i2 alone, 2 knows of nothing,
//!                                                            the adversary shows its certificate
//! i1: a quorum writes the batch of r0, accepted by [1, 2]    decided a second time
//! ```
//!
//! `cargo test -p mod-smart --test consensus specification:: -- --include-ignored --nocapture` prints states and
//! stories.
//! `SPECIFICATION=large` widens the bounds, and takes twice as long.

mod synchronization;

use stateright::{Checker, Model};
use synchronization::{AGREEMENT, Fault, Group, PROGRESS, Rule, Step};

/// Four replicas, one of which lies.
const FOUR: Group = Group {
    weights: &[1, 1, 1, 1],
    quorum: 3,
    certificate: 3,
    fault: Fault::Adversary(3),
    window: 2,
    instances: 3,
    without: &[],
    promises: &[AGREEMENT, PROGRESS],
};

/// WHEAT weights for `f = 1` and `delta = 1`. A heavy replica lies.
const WEIGHTED: Group =
    Group { weights: &[2, 2, 1, 1, 1], quorum: 5, certificate: 5, fault: Fault::Adversary(0), instances: 2, ..FOUR };

/// Six replicas, one of which lies. A quorum is less than `n - f`.
const SIX: Group = Group { weights: &[1; 6], quorum: 4, certificate: 4, window: 1, instances: 1, ..FOUR };

/// Three replicas tolerate no fault: messages are late, no more.
const THREE: Group = Group { weights: &[1, 1, 1], quorum: 2, certificate: 2, fault: Fault::None, ..FOUR };

/// Three replicas that only crash.
const CRASH_ONLY: Group = Group { certificate: 1, ..THREE };

/// Replicas that only crash, with weights for `f = 1` and `delta = 1`.
const CRASH_ONLY_WEIGHTED: Group = Group { weights: &[2, 1, 1, 1], quorum: 3, ..CRASH_ONLY };

/// The rules without which a last delivery is proven alone, and certificates bind the instances below it.
const OLD_RULES: &[Rule] = &[Rule::ProofsBeside, Rule::BaseBeforeCertificates];

/// Two windows have to pass before a replica without a disk speaks again, so the window is small.
const fn losing_disks(group: Group) -> Group {
    Group { fault: Fault::LostDisks, window: 1, instances: 3, ..group }
}

fn is_large() -> bool {
    std::env::var_os("SPECIFICATION").is_some_and(|bounds| bounds == "large")
}

/// The promises that a group breaks, when all there is has been explored.
fn broken(name: &str, group: Group) -> Vec<&'static str> {
    let promises = group.promises.iter().map(|(promise, _)| *promise);
    let checker = group.checker().threads(2).symmetry().spawn_dfs().join();
    println!("{name}: {} states", checker.unique_state_count());
    promises.filter(|promise| checker.discovery(promise).is_some()).collect()
}

/// How long the shortest story is in which a group breaks the only promise that it makes.
fn steps_to_break(group: Group) -> usize {
    let (promise, _) = group.promises[0];
    println!("{promise} is broken without {:?}:", group.without);
    let story = group.checker().spawn_bfs().join().discovery(promise).map(|path| path.into_actions());
    let story = story.unwrap_or_default();
    story.iter().for_each(|step| println!("    {}", tell(step)));
    story.len()
}

fn tell(step: &Step) -> String {
    match step {
        Step::Stop => "the next regency begins".to_owned(),
        Step::Vote { instance, batch, accepted_by } => {
            format!("i{instance}: a quorum writes the batch of r{batch}, accepted by {accepted_by:?}")
        }
        Step::Deliver(at) => format!("{at} delivers its next instance"),
        Step::LoseDisk(at) => format!("{at} loses its disk"),
    }
}

fn keep_their_promises(groups: &[(&str, Group)]) {
    for (name, group) in groups {
        assert!(broken(name, group.clone()).is_empty(), "{name}");
    }
}

#[test]
#[ignore = "long tier: slow"]
fn every_group_agrees_and_goes_on() {
    let small = |group| Group { instances: 2, ..group };
    keep_their_promises(&[("four", FOUR), ("weighted", WEIGHTED)]);
    keep_their_promises(&[("three", small(THREE)), ("crash only", small(CRASH_ONLY))]);
    if is_large() {
        let light_adversary = Group { fault: Fault::Adversary(4), ..WEIGHTED };
        keep_their_promises(&[
            ("three, longer", THREE),
            ("crash only, longer", CRASH_ONLY),
            ("a light adversary", light_adversary),
        ]);
    }
}

#[test]
fn every_group_agrees_and_goes_on_while_disks_are_lost_one_after_the_other() {
    let groups = [("four", FOUR), ("weighted", WEIGHTED), ("three", THREE), ("crash only", CRASH_ONLY)];
    keep_their_promises(&groups.map(|(name, group)| (name, losing_disks(group))));
    if is_large() {
        keep_their_promises(&[("crash only, weighted", losing_disks(CRASH_ONLY_WEIGHTED))]);
    }
}

#[test]
fn a_sync_needs_the_parts_of_a_quorum_and_no_more() {
    keep_their_promises(&[("six", SIX)]);
    let fewer = Group { without: &[Rule::QuorumOfParts], promises: &[AGREEMENT], ..SIX };
    assert_eq!(broken("six, with three parts", fewer), ["agreement"]);
}

#[test]
#[ignore = "long tier: slow"]
fn a_last_delivery_that_is_proven_alone_forks_a_group_and_stops_it() {
    let old = |group| Group { without: OLD_RULES, instances: 2, promises: &[AGREEMENT], ..group };
    assert_eq!(steps_to_break(old(FOUR)), 8);
    assert_eq!(steps_to_break(old(THREE)), 8);
    assert_eq!(broken("weighted", old(WEIGHTED)), ["agreement"]);
    assert_eq!(steps_to_break(Group { promises: &[PROGRESS], ..old(FOUR) }), 1);
}

/// Proofs beside the last delivery are what both promises rest on. That nothing below the base is bound is a second
/// line.
#[test]
fn of_the_two_rules_the_proofs_are_the_one_that_is_needed() {
    let without = |rules| Group { without: rules, instances: 2, ..FOUR };
    assert_eq!(broken("no proofs beside", without(&[Rule::ProofsBeside])), ["progress"]);
    assert!(broken("certificates below the base", without(&[Rule::BaseBeforeCertificates])).is_empty());
}

/// The second is what happens if one that lost its disk passes for a newcomer.
#[test]
fn a_replica_that_forgot_and_speaks_at_once_undoes_a_decision() {
    for rules in [&[Rule::Silence], &[Rule::NewcomerOnce]] {
        let without = |group| Group { without: rules, promises: &[AGREEMENT], ..losing_disks(group) };
        assert_eq!(steps_to_break(without(FOUR)), 6);
        assert_eq!(steps_to_break(without(CRASH_ONLY)), 4);
    }
}
