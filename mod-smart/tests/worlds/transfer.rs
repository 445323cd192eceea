//! State transfer to a replica that lags further than the others' logs reach.

use std::time::Duration;

use bytes::Bytes;
use mod_smart::action::MisbehaviourKind;
use mod_smart::{Action, Event, InstanceId, Limits, Message, Record, ReplicaId, Request, Sealed, View};

use crate::worlds::world::{CHANGING_PAGE_EVERY, GROUP, Key, Keys, Packet, SECOND, World, check_all_delivered, load};

/// Chunks of a state here: enough that every helper is asked for several.
const CHUNKS: usize = 12;

/// A group whose replica `absent` was down so long that nobody keeps the decisions it lacks.
fn world_with_straggler(n: usize, absent: u16, seed: u64) -> World {
    world_with_state(n, absent, seed, CHUNKS)
}

fn world_with_state(n: usize, absent: u16, seed: u64, chunks: usize) -> World {
    let limits = Limits { batch_requests_max: 2, checkpoint_interval: 20, ..Limits::default() };
    let mut world = World::new(View::flat(GROUP, n).unwrap(), limits, seed);
    for node in &mut world.nodes {
        node.padding = (chunks - 1) * mod_smart::limits::STATE_CHUNK_BYTES;
    }
    load(&mut world, 1..=10);
    world.crash(absent);
    load(&mut world, 11..=200);
    world.run(SECOND);
    world
}

fn wrong_chunks(message: Message) -> Option<Message> {
    Some(match message {
        Message::Chunk(instance, index, chunk) => {
            let mut wrong = chunk.to_vec();
            wrong[0] ^= 1;
            Message::Chunk(instance, index, Bytes::from(wrong))
        }
        other => other,
    })
}

fn no_chunks(message: Message) -> Option<Message> {
    (!matches!(message, Message::Chunk(..))).then_some(message)
}

fn reports_adversary(world: &World, node: u16, adversary: u16) -> bool {
    let is_adversary = |kind| kind == MisbehaviourKind::LyingHelper;
    world.node(node).reports.iter().any(|report| report.replica == ReplicaId(adversary) && is_adversary(report.kind))
}

#[test]
fn a_replica_far_behind_takes_over_the_state_from_several_others_at_once() {
    let mut world = world_with_straggler(4, 3, 1);
    world.restart(3);
    world.run(3 * SECOND);
    world.check_safety();
    assert_eq!(world.delivered(3), world.delivered(0));
    assert!(world.node(3).disk.stable.is_some());
    let journal = format!("{:?}", world.node(3).disk.journal);
    assert!(!journal.contains("instance: InstanceId(50)"), "it never saw the decisions in between");
    for helper in 0..3 {
        assert!(world.chunks_sent[&ReplicaId(helper)] >= 3, "{:?}", world.chunks_sent);
    }
    let sent: usize = world.chunks_sent.values().sum();
    assert!(sent <= CHUNKS + 1, "{sent} chunks were sent for {CHUNKS}");
    world.crash(1);
    load(&mut world, 201..=210);
    world.run(3 * SECOND);
    assert_eq!(world.delivered(3).len(), 210, "and it votes again");
    world.check_safety();
}

/// Pages of a state that is cut by piece.
const PAGES: usize = 60;

/// The chunks of such a state that differ between two checkpoints: pages, the session windows, what was delivered.
const CHANGED: usize = PAGES / CHANGING_PAGE_EVERY + 2;

/// A group with a state of pages, whose replica 3 was down so long that it has only an old checkpoint.
fn world_with_pages(seed: u64) -> World {
    let limits = Limits { batch_requests_max: 2, checkpoint_interval: 20, ..Limits::default() };
    let mut world = World::new(View::flat(GROUP, 4).unwrap(), limits, seed);
    world.nodes.iter_mut().for_each(|node| node.pages = PAGES);
    load(&mut world, 1..=50);
    world.run(SECOND);
    world.crash(3);
    load(&mut world, 51..=250);
    world.run(SECOND);
    world
}

#[test]
fn a_replica_with_an_old_state_fetches_only_the_changed_chunks_from_several_others_despite_an_adversary() {
    for seed in 1..=3 {
        let mut world = world_with_pages(seed);
        world.nodes[1].lie = Some(wrong_chunks);
        world.restart(3);
        world.run(3 * SECOND);
        world.check_safety();
        assert_eq!(world.delivered(3), world.delivered(0), "seed {seed}");
        assert!(reports_adversary(&world, 3, 1));
        let [first, lies, second] = [0, 1, 2].map(|helper| world.chunks_sent[&ReplicaId(helper)]);
        assert!(first + second == CHANGED && first.min(second) >= 3 && lies <= 4, "{:?}", world.chunks_sent);
    }
}

#[test]
fn a_replica_without_a_state_fetches_every_chunk() {
    let mut world = world_with_pages(4);
    world.wipe(3);
    world.start_silent(3);
    world.run(3 * SECOND);
    assert_eq!(world.delivered(3), world.delivered(0));
    assert_eq!(world.chunks_sent.values().sum::<usize>(), PAGES + 2);
}

#[test]
fn a_host_that_does_not_reuse_chunks_gets_the_state_as_one_string() {
    let mut world = world_with_state(4, 3, 5, 3);
    world.reuses_chunks = false;
    world.restart(3);
    world.run(3 * SECOND);
    world.check_safety();
    assert_eq!(world.delivered(3), world.delivered(0));
    assert_eq!(world.chunks_sent.values().sum::<usize>(), 3);
}

#[test]
fn an_adversary_and_a_mute_helper_cost_a_retry_and_the_adversary_is_named() {
    for seed in 1..=5 {
        let mut world = world_with_straggler(7, 6, seed);
        world.nodes[1].lie = Some(wrong_chunks);
        world.nodes[2].lie = Some(no_chunks);
        world.restart(6);
        world.run(5 * SECOND);
        world.check_safety();
        assert_eq!(world.delivered(6), world.delivered(0), "seed {seed}");
        assert!(reports_adversary(&world, 6, 1));
        assert_eq!(world.node(6).reports.len(), 1, "named once, and asked no more: {:?}", world.node(6).reports);
        let (lies, mute) = (world.chunks_sent[&ReplicaId(1)], world.chunks_sent[&ReplicaId(2)]);
        assert!(lies <= 4 && mute <= 4, "{:?}", world.chunks_sent);
    }
}

#[test]
fn a_state_that_nobody_keeps_any_more_is_replaced_by_a_newer_one() {
    for seed in 1..=5 {
        let mut world = world_with_state(4, 3, seed, 3);
        for node in &mut world.nodes[..3] {
            node.lie = Some(no_chunks);
        }
        world.restart(3);
        load(&mut world, 201..=210);
        world.run(Duration::from_millis(300));
        // While no chunk came, two newer checkpoints took the place of the one it asks for.
        load(&mut world, 211..=330);
        for node in &mut world.nodes[..3] {
            node.lie = None;
        }
        world.run(6 * SECOND);
        world.check_safety();
        assert_eq!(world.delivered(3), world.delivered(0), "seed {seed}");
    }
}

#[test]
fn a_transfer_ends_while_the_others_order_without_pause() {
    let mut world = world_with_state(4, 3, 2, 3);
    world.restart(3);
    load(&mut world, 201..=900);
    let lag = world.replica(0).delivered().0 - world.replica(3).delivered().0;
    assert!(lag <= 2, "it lags by {lag}");
    world.check_safety();
}

/// Each of its chunks is in time, but the others pass several checkpoints meanwhile.
#[test]
fn one_slow_helper_does_not_keep_a_replica_going_from_state_to_state() {
    let mut world = world_with_state(4, 3, 2, 3);
    world.nodes[0].chunk_delay = Duration::from_millis(700);
    world.restart(3);
    load(&mut world, 201..=900);
    let lag = world.replica(0).delivered().0.saturating_sub(world.replica(3).delivered().0);
    assert!(lag <= world.limits.checkpoint_interval, "it lags by {lag}");
    world.check_safety();
}

#[test]
fn a_replica_that_gets_nothing_but_states_cuts_its_journal_and_keeps_its_promises() {
    const ROUND: u64 = 60;
    for restarts in [false, true] {
        let limits = Limits { batch_requests_max: 2, checkpoint_interval: 5, ..Limits::default() };
        let mut world = World::new(View::flat(GROUP, 4).unwrap(), limits, 1);
        for node in &mut world.nodes {
            node.lie =
                Some(|message| (!matches!(message, Message::Decisions(_) | Message::Offer(_))).then_some(message));
        }
        world.submit_to(&World::request(9, 1), [3]);
        for round in 0..8 {
            // Clients still reach it.
            world.cut = (0..3).map(|peer| (ReplicaId(peer), ReplicaId(3))).collect();
            load(&mut world, round * ROUND + 1..=(round + 1) * ROUND);
            world.run(SECOND);
            world.cut.clear();
            let stable = world.replica(0).base_checkpoint().unwrap().instance();
            assert!(world.run_until(3 * SECOND, |world| world.replica(3).delivered() == stable), "round {round}");
            if restarts {
                world.crash(3);
                world.restart(3);
            }
        }
        let bodies = world.node(3).disk.journal.iter().filter(|record| matches!(record, Record::Body(_))).count();
        assert!(bodies as u64 <= 3 * ROUND, "the journal holds {bodies} requests");
        world.crash(3);
        world.nodes.iter_mut().for_each(|node| node.lie = None);
        world.restart(3);
        world.run(10 * SECOND);
        check_all_delivered(&world, 8 * ROUND as usize + 1);
    }
}

#[test]
fn messages_that_are_lost_only_delay_a_transfer() {
    for seed in 1..=5 {
        let mut world = world_with_state(4, 3, seed, 3);
        world.loss_percent = 20;
        world.restart(3);
        world.run(20 * SECOND);
        world.check_safety();
        assert_eq!(world.delivered(3), world.delivered(0), "seed {seed}");
    }
}

#[test]
fn a_crash_at_any_point_of_a_transfer_starts_it_over() {
    for step in 0..40 {
        let mut world = world_with_state(4, 3, 7, 3);
        world.restart(3);
        world.run(Duration::from_micros(250 * step));
        world.crash(3);
        world.run(Duration::from_millis(1));
        world.restart(3);
        world.run(3 * SECOND);
        world.check_safety();
        assert_eq!(world.delivered(3), world.delivered(0), "crash after {step} steps");
    }
}

/// With a window a last delivery counts only with the proofs of what was open beside it. Who took over a state has none
/// of them.
#[test]
fn with_a_window_who_took_over_a_state_or_started_again_still_counts_when_the_regency_changes() {
    for seed in 1..=10 {
        let limits =
            Limits { batch_requests_max: 2, checkpoint_interval: 5, instances_open_max: 8, ..Limits::default() };
        let mut world = World::new(View::flat(GROUP, 4).unwrap(), limits, seed);
        load(&mut world, 1..=10);
        world.crash(3);
        load(&mut world, 11..=200);
        world.restart(3);
        world.run(3 * SECOND);
        load(&mut world, 201..=200 + seed);
        world.run(SECOND);
        world.crash(0);
        for node in [1, 2, 3].into_iter().filter(|_| seed % 2 == 0) {
            world.crash(node);
            world.restart(node);
        }
        // Of four replicas three are left, and all of them have to be heard.
        load(&mut world, 201 + seed..=240);
        world.run(3 * SECOND);
        world.check_safety();
        for node in 1..4 {
            assert_eq!(world.delivered(node).len(), 240, "seed {seed}, replica {node}");
            assert!(world.node(node).reports.is_empty(), "{:?}", world.node(node).reports);
        }
    }
}

#[test]
fn a_crash_between_the_installed_state_and_its_notice_goes_on_from_the_state() {
    for seed in 1..=10 {
        let mut world = world_with_state(4, 3, seed, 3);
        world.restart(3);
        let before = world.node(3).disk.newest().map(|newest| newest.instance).unwrap_or_default();
        let is_written = |world: &World| {
            world.node(3).disk.newest().is_some_and(|newest| newest.instance > InstanceId(before.0 + 20))
        };
        assert!(world.run_until(3 * SECOND, is_written));
        assert!(world.replica(3).delivered() < world.node(3).disk.newest().unwrap().instance);
        world.crash(3);
        let cut = (0..3).map(|peer| (ReplicaId(peer), ReplicaId(3)));
        world.cut = cut.collect();
        world.restart(3);
        let newest = world.node(3).disk.newest().unwrap().instance;
        assert_eq!(world.replica(3).delivered(), newest, "without any help");
        let core = format!("{:?}", world.replica(3));
        let ground = format!("ground: Some(StableCheckpoint {{ vote: CheckpointVote {{ instance: {newest:?}");
        assert!(core.contains(&ground), "and it can prove what it has delivered");
        world.cut.clear();
        load(&mut world, 201..=240);
        world.crash(3);
        world.restart(3);
        world.run(2 * SECOND);
        world.check_safety();
        assert_eq!(world.delivered(3).len(), 240, "seed {seed}");
    }
}

#[test]
fn a_state_that_everybody_replaced_is_given_up_at_once() {
    let mut world = world_with_state(4, 3, 12, 3);
    for node in &mut world.nodes[..3] {
        node.lie = Some(no_chunks);
    }
    world.restart(3);
    load(&mut world, 201..=330);
    for node in &mut world.nodes[..3] {
        node.lie = None;
    }
    // The next question finds that nobody keeps that state: no need to wait until the transfer counts as stalled.
    let is_there = |world: &World| world.replica(3).delivered() == world.replica(0).delivered();
    assert!(world.run_until(SECOND, is_there));
}

#[test]
fn nothing_is_delivered_while_a_state_is_installed() {
    for seed in 1..=10 {
        let limits = Limits { batch_requests_max: 2, checkpoint_interval: 20, ..Limits::default() };
        let mut world = World::new(View::flat(GROUP, 4).unwrap(), limits, seed);
        load(&mut world, 1..=10);
        world.crash(3);
        let next = world.replica(0).delivered().next();
        load(&mut world, 11..=20);
        // Somebody keeps the decisions that the others forget.
        let kept = Message::Decisions(world.node(0).disk.decisions(next, 3)).encode();
        load(&mut world, 21..=200);
        world.restart(3);
        let is_installing = |world: &World| format!("{:?}", world.replica(3)).contains("installing: Some");
        assert!(world.run_until(3 * SECOND, is_installing));
        let before = world.replica(3).delivered();
        assert_eq!(before.next(), next);
        world.post(ReplicaId(3), Packet::Bytes(ReplicaId(0), kept));
        while is_installing(&world) {
            assert_eq!(world.replica(3).delivered(), before, "seed {seed}");
            world.run(Duration::from_micros(20));
        }
        world.run(3 * SECOND);
        world.check_safety();
        assert_eq!(world.delivered(3).len(), 200);
    }
}

#[test]
fn who_took_a_state_over_says_so_when_asked_for_decisions_before_it() {
    let mut world = world_with_state(7, 6, 14, 3);
    world.crash(5);
    load(&mut world, 201..=300);
    world.restart(6);
    world.run(3 * SECOND);
    assert_eq!(world.delivered(6).len(), 300);
    // Only its log has a hole, and it is asked for what fell into that.
    for from in [1, 6, 50] {
        let ask = Message::FetchDecisions(InstanceId(from)).encode();
        world.post(ReplicaId(6), Packet::Bytes(ReplicaId(5), ask));
        world.run(SECOND);
    }
    world.restart(5);
    world.run(3 * SECOND);
    world.check_safety();
    assert_eq!(world.delivered(5), world.delivered(6));
}

#[test]
fn who_took_a_state_over_serves_serves_it_and_what_follows_to_others() {
    let mut world = world_with_state(4, 3, 8, 3);
    world.restart(3);
    world.run(3 * SECOND);
    // Now replica 0 was away, and only replica 3 has anything to give.
    world.crash(0);
    load(&mut world, 201..=330);
    world.run(2 * SECOND);
    world.nodes[1].lie = Some(no_chunks);
    world.nodes[2].lie = Some(no_chunks);
    world.restart(0);
    world.run(10 * SECOND);
    world.check_safety();
    assert_eq!(world.delivered(0).len(), 330);
}

#[test]
fn a_state_that_nobody_asked_for_starts_no_transfer() {
    let mut world = world_with_state(4, 3, 9, 3);
    let stable = world.node(0).disk.stable.clone().unwrap();
    let manifest = world.node(0).disk.newest().unwrap().manifest();
    let message = Message::Stable(stable, manifest).encode();
    world.cut = (0..3).map(|peer| (ReplicaId(peer), ReplicaId(3))).collect();
    world.restart(3);
    for _ in 0..10 {
        world.post(ReplicaId(3), Packet::Bytes(ReplicaId(1), message.clone()));
        world.run(Duration::from_millis(50));
    }
    assert!(world.chunks_sent.is_empty());
    assert!(format!("{:?}", world.replica(3)).contains("incoming: None"));
}

#[test]
fn a_manifest_that_is_not_what_was_signed_does_not_enter() {
    let world = world_with_state(4, 3, 10, 3);
    let stable = world.node(0).disk.stable.clone().unwrap();
    let other = mod_smart::Manifest::of(b"another state").unwrap();
    let bytes = Message::Stable(stable, other).encode();
    let opened = mod_smart::Sealed::<Message>::open(bytes, ReplicaId(0), &world.view, &Keys);
    assert_eq!(opened.map(|_| ()), Err(mod_smart::Reject::Certificate));
}

#[test]
fn who_asks_for_chunks_without_end_is_served_at_a_bounded_pace() {
    let mut world = world_with_state(4, 3, 11, 3);
    let instance = world.node(0).disk.newest().unwrap().instance;
    for _ in 0..2000 {
        world.post(ReplicaId(0), Packet::Bytes(ReplicaId(3), Message::FetchChunk(instance, 0).encode()));
    }
    world.run(Duration::from_millis(100));
    assert_eq!(world.chunks_sent[&ReplicaId(0)], 64);
}

/// Answering costs more than asking: bodies are given once for each digest, and so many bytes in a fetch interval.
#[test]
fn who_asks_for_bodies_without_end_is_served_at_a_bounded_pace() {
    let mut world = World::flat(4, 5);
    let body = Bytes::from(vec![7; 1 << 20]);
    let id = World::request(1, 1).value().id;
    let large = Request { id, body }.seal(GROUP, &Key(id.client));
    world.submit_to(&large, [1]);
    world.run(Duration::from_millis(10));
    let ask = Message::FetchBodies(vec![large.digest(); 4096]).encode();
    let mut given = 0;
    for _ in 0..1000 {
        let event = Sealed::<Message>::open(ask.clone(), ReplicaId(3), &world.view, &Keys).unwrap();
        let (now, mut actions) = (world.now, Vec::new());
        world.nodes[1].replica.as_mut().unwrap().handle(now, Event::Message(event), &mut actions);
        given += actions.iter().filter_map(bodies_in).sum::<usize>();
    }
    // Of 16 MiB, because the digests that were asked for in vain are charged, too.
    assert_eq!(given, 15, "bodies of a megabyte that were sent at once");
}

fn bodies_in(action: &Action) -> Option<usize> {
    match action {
        Action::Send(_, Message::Bodies(bodies)) => Some(bodies.len()),
        _ => None,
    }
}

/// Power fails before the newest checkpoint became stable, one disk is lost with it, and a replica is further behind
/// than any log goes: the stable checkpoint before the newest one is what it can go on from.
#[test]
fn a_stable_checkpoint_that_is_not_the_newest_is_given_after_a_restart_too() {
    let limits = Limits { batch_requests_max: 2, checkpoint_interval: 10, ..Limits::default() };
    let mut world = World::new(View::flat(GROUP, 4).unwrap(), limits, 7);
    load(&mut world, 1..=3);
    world.crash(3);
    load(&mut world, 4..=65);
    world.nodes[2].skips_checkpoints = true;
    load(&mut world, 66..=76);
    let newest = |world: &World, node: u16| world.node(node).disk.newest().unwrap().instance;
    let stable = |world: &World, node: u16| world.node(node).disk.stable.as_ref().unwrap().instance();
    for node in 0..2 {
        assert!(newest(&world, node) > stable(&world, node), "replica {node}: the test shows nothing");
    }
    for node in 0..3 {
        world.crash(node);
    }
    world.wipe(2);
    world.nodes[2].skips_checkpoints = false;
    world.restart(0);
    world.restart(1);
    world.start_silent(2);
    world.restart(3);
    load(&mut world, 77..=140);
    world.run(5 * SECOND);
    world.check_safety();
    world.check_promises();
    assert_eq!(world.delivered(3).len(), 140);
}
