//! Runs a short, repeatable campaign on every target. The gate runs a part of it.

#![allow(clippy::unwrap_used)]

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::{fs, panic, thread};

use fuzz::campaign::{self, Until};
use fuzz::runner::Failure;
use fuzz::{Heap, Outcome, SEED, TARGETS, Target, corpus, products, runner};

/// Memory and panics are counted for the whole process, so tests must not overlap.
static ALONE: Mutex<()> = Mutex::new(());

#[test]
fn no_kept_input_and_nothing_like_one_breaks_a_decoder() {
    mutate_the_corpus(|target| target.test_runs / 5);
}

#[test]
#[ignore = "long tier: slow"]
fn nothing_in_the_whole_campaign_breaks_a_decoder() {
    mutate_the_corpus(|target| target.test_runs);
}

fn mutate_the_corpus(runs: impl Fn(&Target) -> usize) {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let mut failed = Vec::new();
    for target in TARGETS {
        for entry in corpus::load(target).unwrap() {
            match runner::run(target, &entry.bytes) {
                Ok(outcome) if entry.name.starts_with(SEED) => {
                    assert!(outcome.is_accepted(), "{} {}: {outcome}", target.name, entry.name);
                }
                Ok(_) => {}
                Err(failure) => failed.push(runner::report(target, &entry.bytes, &failure).unwrap()),
            }
        }
        let report = campaign::run(target, 1, Until::Runs(runs(target))).unwrap();
        println!("{:20} {report}", target.name);
        if let Some((input, failure)) = &report.failure {
            failed.push(runner::report(target, input, failure).unwrap());
        }
    }
    assert!(failed.is_empty(), "\n{}", failed.join("\n"));
}

#[test]
fn no_known_input_multiplies_a_nodes_memory_or_hashing_and_ordinary_ones_pass() {
    let slow = ["door_tool_", "door_ordered_", "door_update", "door_library", "door_ordering_snapshot"];
    let is_slow = |name: &str| slow.iter().any(|slow| name.starts_with(slow));
    try_doors(|door| (!is_slow(door.name)).then_some(0));
}

#[test]
#[ignore = "long tier: slow"]
fn no_input_multiplies_memory_or_hashing_and_ordinary_ones_pass() {
    try_doors(|door| Some(door.test_runs));
}

/// `inflations` says how many inputs a door gets besides the known ones. `None` leaves the door out.
fn try_doors(inflations: impl Fn(&Target) -> Option<usize>) {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let mut failed = Vec::new();
    for door in products::DOORS {
        let Some(runs) = inflations(door) else { continue };
        let known = (door.seeds)();
        for input in known.iter().cloned().chain(products::inflated(&known, 1, runs)) {
            match runner::run(door, &input.bytes) {
                Ok(outcome) if input.name.starts_with(SEED) && !outcome.is_accepted() => {
                    failed.push(format!("{} {}: {outcome}", door.name, input.name));
                }
                Ok(_) => {}
                Err(why) => {
                    failed.push(format!("{}, {}", input.name, runner::report(door, &input.bytes, &why).unwrap()))
                }
            }
        }
    }
    assert!(failed.is_empty(), "\n{}", failed.join("\n"));
}

#[test]
fn every_target_has_seeds_and_all_inputs_are_small() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let mut bytes = 0;
    for target in TARGETS {
        let entries = corpus::load(target).unwrap();
        assert!(entries.iter().any(|entry| entry.name.starts_with(SEED)), "{} has no seeds", target.name);
        bytes += entries.iter().map(|entry| entry.bytes.len()).sum::<usize>();
    }
    assert!(bytes < 3 << 19, "{bytes} bytes");
    let root = corpus::folder(&TARGETS[0]);
    for folder in fs::read_dir(root.parent().unwrap()).unwrap() {
        let name = folder.unwrap().file_name().to_string_lossy().into_owned();
        assert!(fuzz::target(&name).is_some(), "{name} is no target");
    }
}

#[test]
fn a_panic_that_is_caught_or_in_another_thread_fails_its_input_and_no_other() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let target = without_corpus(|input| {
        match input {
            b"caught" => assert!(panic::catch_unwind(panic_on_purpose).is_err()),
            b"elsewhere" => assert!(thread::spawn(panic_on_purpose).join().is_err()),
            _ => {}
        }
        Outcome::accepted("all is well")
    });
    for input in ["caught", "elsewhere"] {
        assert_eq!(runner::run(&target, input.as_bytes()), Err(Failure::Panic), "{input}");
        assert_eq!(runner::run(&target, b"harmless"), Ok(Outcome::accepted("all is well")));
    }
}

#[test]
fn a_failure_of_a_shortened_input_is_reported() {
    static HAS_RUN: AtomicBool = AtomicBool::new(false);
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    // A campaign of one mutation runs nothing after it but its shortened forms. A single byte has none.
    let target = without_corpus(|_| {
        if HAS_RUN.swap(true, Ordering::Relaxed) {
            panic_on_purpose();
        }
        Outcome::accepted("the mutation")
    });
    let failure = (0..100).find_map(|seed| {
        HAS_RUN.store(false, Ordering::Relaxed);
        campaign::run(&target, seed, Until::Runs(1)).unwrap().failure
    });
    assert_eq!(failure.map(|(_, failure)| failure), Some(Failure::Panic));
}

fn without_corpus(run: fn(&[u8]) -> Outcome) -> Target {
    Target { name: "without_corpus", about: "tests the fuzzer", run, seeds: Vec::new, heap: Heap::LARGE, test_runs: 0 }
}

fn panic_on_purpose() {
    panic!("on purpose");
}
