//! Fast-forwards among sources that lie, are down, or share a node.
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

use mod_smart::{GroupId, View};

use super::*;

const SOURCES: [&str; 7] = ["a:1", "b:1", "c:1", "d:1", "e:1", "f:1", "g:1"];

/// The block that the ledger waits for.
const NEXT: u64 = 10;

/// Consenters and addresses, each written as `NAME` or `NAME@MSP`.
fn witnesses(consenters: &[&str], addresses: &[&str]) -> ConsenterAddresses {
    let split = |text: &&str| {
        let mut parts = text.split('@').map(str::to_owned);
        (parts.next().unwrap(), parts.next())
    };
    let view = View::flat(GroupId([0; 32]), consenters.len()).unwrap();
    ConsenterAddresses::new(view, consenters.iter().map(split).collect(), addresses.iter().map(split).collect())
}

/// Consenters with one address each.
fn group_of(n: usize) -> ConsenterAddresses {
    witnesses(&["a", "b", "c", "d", "e", "f", "g"][..n], &SOURCES[..n])
}

/// The starts that are tried if all fail, each with its source, and the obstacle before that.
fn tried(late: &mut LateStart, now: Instant, firsts: &[Option<u64>]) -> (Vec<(u64, usize)>, String) {
    // The node itself is the last consenter.
    let witnesses = group_of(firsts.len() + 1);
    let claims: Vec<_> = SOURCES.into_iter().zip(firsts.iter().copied()).collect();
    let mut attempt = late.on_claims(now, &witnesses, &claims);
    let place = |(first, source)| (first, SOURCES.iter().position(|it| *it == source).unwrap());
    (std::iter::from_fn(|| attempt.next_start()).map(place).collect(), attempt.obstacle().unwrap_or_default())
}

#[test]
fn lying_sources_neither_make_a_node_skip_blocks_nor_hold_it_back_for_good() {
    let claims = [None, Some(0), Some(NEXT), Some(NEXT + 1), Some(50), Some(50), Some(60), Some(900), Some(u64::MAX)];
    let mut begun = 0;
    for seed in 0..4_000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (n, faults) = if seed % 2 == 0 { (4, 1) } else { (7, 2) };
        let mut firsts: Vec<_> = (1..n).map(|_| random.choice(claims).unwrap()).collect();
        let byzantine = random.choose_multiple(0..n - 1, faults);
        let correct: Vec<_> = (0..n - 1).filter(|at| !byzantine.contains(at)).map(|at| firsts[at]).collect();
        let pruned: Vec<u64> = correct.iter().flatten().copied().filter(|first| *first > NEXT).collect();
        let (mut late, began) = (LateStart::new(NEXT), Instant::now());
        for seconds in [0, 20, 59, 60, 90] {
            byzantine.iter().for_each(|at| firsts[*at] = random.choice(claims).unwrap());
            let waited = Duration::from_secs(seconds);
            let (starts, _) = tried(&mut late, began + waited, &firsts);
            assert!(starts.is_sorted(), "seed {seed}");
            for (first, _) in &starts {
                assert!(pruned.iter().any(|own| own >= first), "seed {seed}: beyond every correct start");
                let is_dropped_by_all = correct.iter().all(|own| own.is_some_and(|own| own >= *first));
                assert!(waited >= TIMEOUT || is_dropped_by_all, "seed {seed}: a correct source may have more");
            }
            if waited >= TIMEOUT && pruned.len() > faults {
                let of_correct = starts.iter().find(|(_, source)| !byzantine.contains(source));
                assert_eq!(of_correct.map(|(first, _)| first), pruned.iter().min(), "seed {seed}");
                begun += 1;
            }
        }
    }
    assert!(begun > 1_000, "{begun}");
}

#[test]
fn a_node_begins_at_the_lowest_start_at_once_if_all_have_pruned_and_is_silent_if_none_has() {
    let at_once = |firsts: [Option<u64>; 3]| tried(&mut LateStart::new(NEXT), Instant::now(), &firsts);
    assert_eq!(at_once([Some(50), Some(20), Some(900)]), (vec![(20, 1)], String::new()));
    assert_eq!(at_once([Some(0), Some(NEXT), None]), (vec![], String::new()));
    assert!(at_once([Some(0), None, Some(900)]).1.contains("at most 1 consenters"));
    assert!(at_once([Some(50), None, Some(60)]).1.contains("waits for b:1"));
}

#[test]
fn an_outage_does_not_use_up_the_wait_for_a_source_that_may_have_the_block() {
    let (mut late, began) = (LateStart::new(NEXT), Instant::now());
    let mut begins =
        |minutes, firsts: [Option<u64>; 3]| !tried(&mut late, began + TIMEOUT * minutes, &firsts).0.is_empty();
    let (down, pruned) = ([None; 3], [Some(50), None, Some(50)]);
    assert!(!begins(0, pruned) && !begins(1, down) && !begins(9, pruned));
    assert!(begins(10, pruned));
}

#[test]
fn kept_blocks_that_only_their_source_confirms_are_passed_over() {
    let (witnesses, claims) = (group_of(4), [("a:1", Some(50)), ("b:1", Some(50)), ("c:1", Some(50))]);
    let mut attempt = LateStart::new(NEXT).on_claims(Instant::now(), &witnesses, &claims);
    assert_eq!(attempt.next_start(), Some((50, "a:1")));
    assert!(!attempt.may_begin("a:1", ["a:1"]));
    assert_eq!(attempt.obstacle().unwrap(), "a:1: too few other orderers confirm its blocks");
    assert_eq!(attempt.next_start(), Some((50, "b:1")));
    assert!(attempt.may_begin("b:1", ["b:1", "c:1"]));
}

#[test]
fn one_node_behind_several_addresses_is_one_witness() {
    let addresses = ["a:1@1", "a:2@1", "b:1@1", "balancer:1@1", "outside:1@1", "stranger:1@2"];
    let witnesses = witnesses(&["a@1", "b@1", "c@1", "d@1"], &addresses);
    assert!(!witnesses.include_correct(["balancer:1", "a:1", "a:2", "outside:1", "stranger:1", "unlisted:1"]));
    assert!(witnesses.include_correct(["a:2", "b:1"]));
}

#[test]
fn an_organisation_counts_for_no_more_than_its_consenters_and_for_one_under_any_name() {
    let witnesses = witnesses(&["a@1", "b@1", "c@1", "d@2"], &["outside:1@1", "d:1@2", "c:1@2", "other:1@2"]);
    assert!(!witnesses.include_correct(["d:1", "c:1", "other:1"]));
    assert!(witnesses.include_correct(["outside:1", "other:1"]));
}

#[test]
fn a_follower_counts_the_frontends_of_an_organisation_up_to_the_number_of_its_consenters() {
    let addresses = ["a:1@1", "a:2@1", "b:1@1", "x:1@1", "x:2@1", "y:1@2", "z:1@2"];
    let witnesses = witnesses(&["a@1", "b@1", "c@1", "d@2"], &addresses);
    for one in [["a:1", "a:2"], ["a:1", "x:1"], ["y:1", "z:1"], ["x:1", "unlisted:1"]] {
        assert!(!witnesses.seem_to_include_correct(&one), "{one:?}");
    }
    for two in [["a:1", "b:1"], ["x:1", "x:2"], ["a:1", "y:1"]] {
        assert!(witnesses.seem_to_include_correct(&two), "{two:?}");
    }
}

#[test]
fn the_consenters_of_one_host_count_each() {
    assert!(witnesses(&["a@1"; 4], &["a:1@1", "a:2@1"]).include_correct(["a:1", "a:2"]));
}
