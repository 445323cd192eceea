//! A helper serves a lagging replica just fast enough not to be given up.

use mod_smart::checkpoint::join_pieces;
use mod_smart::message::Status;
use mod_smart::{Event, InstanceId, Message, Regency, ReplicaId, Sealed};

use super::{ADVERSARY, STEP, say};
use crate::worlds::world::{Keys, SECOND, World, load_every};

const VICTIM: u16 = 2;

fn serve_nobody(message: Message) -> Option<Message> {
    (!matches!(message, Message::Decisions(_) | Message::Stable(..) | Message::Chunk(..))).then_some(message)
}

/// The victim restarts, and the adversary's link is the first to come up.
fn restart_beside_the_adversary(world: &mut World, then: Message) {
    world.nodes[ADVERSARY.index()].lie = Some(serve_nobody);
    world.restart(VICTIM);
    let ahead = Status {
        regency: Regency(0),
        delivered: InstanceId(1 << 40),
        is_proposed: true,
        is_synced: true,
        wants: Regency(0),
        is_silent: false,
        accept_time: 0,
        stable: InstanceId(0),
    };
    let hear = |world: &mut World, message: Message| {
        let sealed = Sealed::<Message>::open(message.encode(), ADVERSARY, &world.view, &Keys).unwrap();
        world.handle(ReplicaId(VICTIM), Event::Message(sealed));
    };
    hear(world, Message::Status(ahead));
    world.now = world.now.after(world.limits.fetch_interval);
    world.handle(ReplicaId(VICTIM), Event::Wake);
    hear(world, then);
}

#[test]
fn one_decision_at_a_time_does_not_hold_a_replica_back() {
    let mut world = World::flat(4, 1);
    world.crash(VICTIM);
    load_every(&mut world, 1..=100, STEP);
    let decisions = world.node(0).disk.decisions(InstanceId(1), 100);
    restart_beside_the_adversary(&mut world, Message::Decisions(decisions[..1].to_vec()));
    for decision in &decisions[1..6] {
        world.run(18 * STEP);
        say(&mut world, [VICTIM], &Message::Decisions(vec![decision.clone()]));
    }
    assert_eq!(world.replica(VICTIM).delivered(), world.replica(0).delivered());
}

#[test]
fn chunks_of_an_outdated_state_do_not_hold_a_replica_back() {
    let mut world = World::flat(4, 1);
    world.nodes.iter_mut().for_each(|node| node.padding = 4 << 20);
    world.crash(VICTIM);
    load_every(&mut world, 1..=200, STEP);
    let disk = &world.node(ADVERSARY.0).disk;
    let (stable, outdated) = (disk.stable.clone().unwrap(), disk.newest().unwrap().state.clone());
    load_every(&mut world, 201..=800, STEP);
    restart_beside_the_adversary(&mut world, Message::Stable(stable.clone(), outdated.manifest().clone()));
    for (index, chunk) in (0..5).zip(outdated.chunks()) {
        say(&mut world, [VICTIM], &Message::Chunk(stable.instance(), index, join_pieces(chunk.clone())));
        world.run(SECOND);
    }
    assert_eq!(world.replica(VICTIM).delivered(), world.replica(0).delivered());
}
