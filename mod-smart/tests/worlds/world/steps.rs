//! Steps that many tests share.

use std::ops::RangeInclusive;
use std::time::Duration;

use mod_smart::Regency;

use super::World;

pub const SECOND: Duration = Duration::from_secs(1);

/// Submits these requests of client 1 to all replicas at once.
pub fn submit(world: &mut World, sequences: RangeInclusive<u64>) {
    sequences.for_each(|sequence| world.submit(&World::request(1, sequence)));
}

/// Submits these requests of client 1 in a steady flow.
pub fn load(world: &mut World, sequences: RangeInclusive<u64>) {
    load_every(world, sequences, Duration::from_millis(4));
}

pub fn load_every(world: &mut World, sequences: impl Iterator<Item = u64>, pause: Duration) {
    for sequence in sequences {
        world.submit(&World::request(1, sequence));
        world.run(pause);
    }
}

pub fn regency(world: &World, node: u16) -> Regency {
    world.replica(node).regency()
}

/// The run was safe, and every running replica delivered this many requests.
pub fn check_all_delivered(world: &World, requests: usize) {
    world.check_safety();
    world.check_promises();
    for (node, state) in (0..).zip(&world.nodes) {
        assert!(state.replica.is_none() || world.delivered(node).len() == requests, "replica {node}: {:?}", world.view);
    }
}

pub fn check_no_reports(world: &World) {
    world.nodes.iter().for_each(|node| assert!(node.reports.is_empty(), "{:?}", node.reports));
}
