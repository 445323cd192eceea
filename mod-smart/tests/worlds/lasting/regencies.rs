//! Who leads next, and how many it takes to begin a regency.

use mod_smart::message::Status;
use mod_smart::{Event, Message, Regency, ReplicaId};

use super::{STEP, say, status};
use crate::worlds::world::{SECOND, World, check_all_delivered, load, load_every, regency};

/// The adversary claims to wait for its readmission in this regency.
fn plea(wants: u64) -> Message {
    Message::Status(Status { wants: Regency(wants), is_silent: true, ..status(0, 0) })
}

/// Whether a member that loses its disk now votes again within 20 s.
fn is_readmitted(world: &mut World, node: u16) -> bool {
    world.wipe(node);
    world.start_silent(node);
    load_every(world, 1..=400, 5 * STEP);
    !world.replica(node).is_silent()
}

#[test]
fn who_asks_does_not_choose_the_next_leader() {
    let mut world = World::flat(4, 1);
    for _ in 0..5 {
        say(&mut world, 0..3, &plea(3));
        world.run(SECOND);
    }
    assert_eq!(regency(&world, 0), Regency(1));
}

#[test]
fn no_plea_puts_a_later_readmission_out_of_reach() {
    let mut world = World::flat(7, 1);
    world.crash(3);
    for node in [0, 1] {
        say(&mut world, [node], &plea(u64::MAX));
        world.run(30 * SECOND);
    }
    assert!(is_readmitted(&mut world, 6));
}

#[test]
fn a_readmission_passes_a_regency_that_few_have_asked_for() {
    let mut world = World::flat(4, 1);
    for node in [0, 1] {
        world.handle(ReplicaId(node), Event::HandOver { regency: Regency(0), to: ReplicaId(2) });
        world.run(30 * SECOND);
    }
    assert_eq!(regency(&world, 0), Regency(0));
    assert!(is_readmitted(&mut world, 3));
}

#[test]
fn a_quorum_goes_on_without_its_leader_and_after_a_power_loss() {
    for (down, restarted) in [([0, 5], 0..0), ([4, 5], 0..4)] {
        let mut world = World::flat(6, 1);
        world.proposes_early = true;
        load(&mut world, 1..=10);
        world.run(10 * STEP);
        down.into_iter().chain(restarted.clone()).for_each(|node| world.crash(node));
        restarted.for_each(|node| world.restart(node));
        load(&mut world, 11..=20);
        world.run(3 * SECOND);
        check_all_delivered(&world, 20);
    }
}

#[test]
fn one_members_word_for_a_later_regency_moves_nobody() {
    for message in [Message::Status(status(7, 0)), Message::Stop(Regency(7))] {
        let mut world = World::flat(4, 1);
        say(&mut world, 0..3, &message);
        world.run(SECOND);
        assert_eq!(regency(&world, 0), Regency(0), "{message:?}");
    }
}
