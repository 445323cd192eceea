//! Worlds of a service in which one attack or accident is played step by step. Each ends like any other world.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use fastrand::Rng;

use super::plan::{Plan, places};
use super::state::adversary::{Adversary, Deceit};
use super::{World, isolator};
use crate::counts::Counts;
use crate::outcome::Outcome;
use crate::plan::Options;

/// What clients got done under an attack or in an accident, and how the world ended.
#[derive(Debug)]
pub struct Attacked {
    /// The counts of the time of the attack alone.
    pub during: Counts,
    /// The verdict on the whole run.
    pub outcome: Outcome,
}

/// The leader and `f - 1` accomplices keep their proposals and votes from `f` correct members, and their replies from
/// all clients. If `is_cut_off`, those members hear no other member either, so only `f + 1` can ever reply.
///
/// # Errors
/// The attack did not take place as described.
pub fn isolating_leader(n: usize, is_cut_off: bool) -> anyhow::Result<Attacked> {
    let mut world = calm_world(n)?;
    let (leader, f, members) =
        (world.leader().context("no leader")?, world.newest().view().f(), places(world.newest()));
    let others: Vec<_> = members.iter().copied().filter(|place| *place != leader).collect();
    for place in others[..f - 1].iter().chain([&leader]) {
        world.nodes[*place].adversary =
            Some(Adversary { actor: isolator::make, deceit: Deceit::Withholding, clock_error: 0 });
        let hosted = world.replicas.values_mut().find(|hosted| hosted.place == *place).context("no replica")?;
        hosted.actor = Some(isolator::make(0));
    }
    for isolated in others.iter().rev().take(if is_cut_off { f } else { 0 }) {
        members.iter().for_each(|from| world.network.cut(*from, *isolated));
    }
    world.counts = Counts::default();
    world.pass(Duration::from_secs(3));
    ensure!(world.leader() == Some(leader), "the attacker has lost the lead");
    ensure!(world.counts.service.contains_key(isolator::WITHHELD), "no proposal was withheld");
    Ok(Attacked { during: world.counts.clone(), outcome: world.finish() })
}

/// All four members are replaced. One correct member and an adversary, which keeps the founding state to itself,
/// execute the change. The other two hear nothing of the consensus for a while, and learn of the change by asking.
///
/// # Errors
/// The accident did not take place as described.
pub fn change_known_by_hearsay() -> anyhow::Result<Outcome> {
    let mut world = calm_world(4)?;
    world.plan.work = Duration::ZERO;
    ensure!(world.propose(&[4, 5, 6, 7]), "the change was not sent");
    for _ in 0..100_000 {
        if world.newest().number() == 0 {
            world.pass(Duration::from_micros(10));
        }
    }
    let has_state = |world: &World, place: usize| world.nodes[place].disks.foundings.contains_key(&1);
    let behind: Vec<_> = (0..4).filter(|place| !has_state(&world, *place)).collect();
    let [adversary, one, other] = behind[..] else { bail!("{behind:?} have not executed the change") };
    world.nodes[adversary].adversary =
        Some(Adversary { actor: isolator::make, deceit: Deceit::Withholding, clock_error: 0 });
    (world.nodes[one].is_deaf, world.nodes[other].is_deaf) = (true, true);
    world.pass(Duration::from_secs(5));
    let knows = |place: usize| world.nodes[place].process.as_ref().is_some_and(|it| it.lineage.newest().number() == 1);
    ensure!([one, other].into_iter().all(|place| knows(place) && !has_state(&world, place)), "there was no hearsay");
    Ok(world.finish())
}

/// Two of four members are replaced, one right after the other. Neither newcomer catches up before the faults end.
///
/// # Errors
/// The accident did not take place as described.
pub fn change_before_the_last_newcomer_serves() -> anyhow::Result<Attacked> {
    let mut world = calm_world(4)?;
    ensure!(world.propose(&[0, 1, 2, 4]), "the first change was refused");
    world.nodes[4].is_deaf = true;
    // Long enough for a leader change, since the newcomer may lead.
    world.pass(Duration::from_secs(15));
    ensure!(world.newest().number() == 1, "the first change was not made");
    ensure!(world.propose(&[0, 1, 4, 5]), "the second change was refused");
    world.nodes[5].is_deaf = true;
    // A change that was sent has ended the group's work by then.
    world.pass(Duration::from_secs(1));
    world.counts = Counts::default();
    world.pass(Duration::from_secs(3));
    Ok(Attacked { during: world.counts.clone(), outcome: world.finish() })
}

/// So many correct members that have begun to serve.
fn calm_world(n: usize) -> anyhow::Result<World> {
    let mut random = Rng::with_seed(0);
    let plan = Plan::of(&Options { n: Some(n), ..Options::default() }, &mut random)?;
    let mut world = World::new(Plan { actors: Vec::new(), faults: Vec::new(), ..plan }, random, 0)?;
    world.pass(Duration::from_millis(1_500));
    Ok(world)
}
