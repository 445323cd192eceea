//! Fuzzes the snapshot of the ordering application.

use blockcutter::{Command, Level, Ordering, command};
use bytes::Bytes;
use mod_smart::{Client, InstanceId, ReplicaId};

use super::command::{closing_vote, take_up};
use crate::fixtures::{ENVELOPE, VIEW, channel, ordering_at};
use crate::outcome::{Outcome, size};
use crate::target::{Heap, Seed, Target};

pub const SNAPSHOT: Target = Target {
    name: "ordering_snapshot",
    about: "the state of the application: is written as it was read, and orders on",
    run: snapshot,
    seeds: || {
        let mut seeds = vec![
            Seed::new("empty", Ordering::new(VIEW.clone()).snapshot()),
            Seed::new("taken-up", taken_up().snapshot()),
            Seed::new("closing", closing().snapshot()),
        ];
        for level in (Level::FIRST.0..=Level::HIGHEST.0).map(Level) {
            seeds.push(Seed::new(format_args!("level-{level}"), ordering_at(level).snapshot()));
        }
        seeds
    },
    heap: Heap { base: 512 << 10, per_byte: 128 },
    test_runs: 3_000,
};

fn snapshot(input: &[u8]) -> Outcome {
    let bytes = Bytes::copy_from_slice(input);
    let mut ordering = match Ordering::restore(VIEW.clone(), bytes.clone()) {
        Ok(ordering) => ordering,
        Err(error) => return Outcome::refused(error),
    };
    assert_eq!(ordering.snapshot(), bytes, "one state has one spelling");
    let fill = Command::Envelopes { channel: channel(), sequence: 0, envelopes: vec![Bytes::from_static(ENVELOPE)] };
    let cuts = ordering.channels().cloned().collect::<Vec<_>>().into_iter().filter_map(|channel| {
        let number = ordering.open_cut(&channel)?.number;
        Some(Command::CutAfterTimeout { channel, number })
    });
    let body = command::encode(&cuts.chain([fill]).collect::<Vec<_>>());
    let mut out = Vec::new();
    VIEW.replicas().for_each(|replica| ordering.apply(InstanceId(1), Client::Replica(replica), &body, &mut out));
    let again = ordering.snapshot();
    let restored = Ordering::restore(VIEW.clone(), again.clone()).expect("a state that a replica came to is restored");
    assert_eq!(restored.snapshot(), again);
    Outcome::accepted(format_args!("{} channels", size(restored.channels().len())))
}

fn closing() -> Ordering {
    let mut ordering = ordering_at(Level::HIGHEST);
    ordering.apply(InstanceId(1), Client::Replica(ReplicaId(0)), &closing_vote(), &mut Vec::new());
    ordering
}

fn taken_up() -> Ordering {
    let mut ordering = Ordering::new(VIEW.clone());
    let body = command::encode(&[take_up()]);
    VIEW.replicas().for_each(|replica| ordering.apply(InstanceId(1), Client::Replica(replica), &body, &mut Vec::new()));
    ordering
}
