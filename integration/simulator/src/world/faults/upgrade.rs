//! A rolling upgrade amid the other faults: members of level 1 are replaced one by one, then the level is raised.
//!
//! The group rises to level 2, to the highest level, or to 2 and after a second round to the highest.
//!
//! Adversaries ask for the raise before all have consented. One member may be downgraded after its consent; it stops
//! where the new level begins, and is upgraded again.

use std::time::Duration;

use blockcutter::level::Members;
use blockcutter::{Command, Level, command};
use fastrand::Rng;
use mod_smart::{Decision, InstanceId, ReplicaId};

use crate::channel::members::Member;
use crate::faults::Upgrade;
use crate::node::End;
use crate::plan::GROUP;
use crate::queue::{Happening, Place};
use crate::world::{Phase, World};

impl Upgrade {
    fn next_level(&self) -> Option<Level> {
        self.levels.get(self.raised_by.len()).copied()
    }

    /// The level at which this instance is executed.
    fn level_at(&self, at: InstanceId) -> Level {
        let reached = self.raised_by.iter().zip(self.levels).rfind(|(by, _)| **by < at);
        reached.map_or(Level::FIRST, |(_, level)| *level)
    }
}

impl World {
    /// Two worlds in seven have an upgrade. The choice draws no random number, so it does not affect the other seeds.
    pub fn plan_upgrade(&mut self, seed: u64) -> anyhow::Result<()> {
        if !matches!(seed % 7, 1 | 3) {
            return Ok(());
        }
        let (key, n, mut random) = (Member::orderer()?, self.nodes.len(), Rng::with_seed(seed));
        let members = Members::new(GROUP, vec![Member::orderer_key()?; n]);
        let gone_back = random.bool().then(|| random.usize(..n));
        let levels = PATHS[(seed / 7 % PATHS.len() as u64) as usize];
        self.upgrade =
            Some(Upgrade { members, key, levels, consents: Vec::new(), gone_back, raised_by: Vec::new(), random });
        self.queue.after(self.now, Duration::from_secs(1), Happening::Upgrade);
        self.counts.feature("members of two levels");
        Ok(())
    }

    /// Upgrades the next member, and lets a node ask for the new level.
    pub fn upgrade_next(&mut self) {
        let (n, is_time) = (self.nodes.len(), self.phase == Phase::Safety);
        let Some(upgrade) = self.upgrade.as_mut().filter(|_| is_time) else { return };
        let Some(level) = upgrade.next_level() else { return };
        let steps = (n * upgrade.levels.len()) as u64;
        self.queue.after(self.now, Duration::from_millis(upgrade.random.u64(1..8_000 / steps)), Happening::Upgrade);
        let (next, asker) = (upgrade.consents.len(), upgrade.random.usize(..n));
        if next < n {
            upgrade.consents.push(upgrade.key.signature(&level.consent(GROUP, ReplicaId(next as u16))));
        }
        let raise = Command::RaiseLevel { level, consents: upgrade.consents.clone() };
        if next < n {
            self.trace.say(self.now, || format!("--- {next} is upgraded, and consents to level {level}"));
            self.end(next, End::Killed);
        }
        if self.nodes[asker].is_up() && (next == n || !self.is_honest(asker)) {
            self.ask(asker, &[raise]);
        }
    }

    /// Checks the level of a member that is about to execute a decision against the decided sequence.
    pub fn check_level(&mut self, place: Place, level: Level, decision: &Decision) {
        let (n, is_honest, at) = (self.nodes.len(), self.is_honest(place), decision.instance);
        let Some(upgrade) = self.upgrade.as_mut().filter(|_| is_honest) else { return };
        let commands = decision.requests.iter().flat_map(|request| command::decode(request.value().body.clone()));
        let (next, due, mut is_early) = (upgrade.next_level(), upgrade.level_at(at), false);
        if commands.flatten().any(|it| matches!(it, Command::RaiseLevel { level, .. } if Some(level) == next)) {
            is_early = std::mem::take(&mut upgrade.consents).len() < n;
            upgrade.raised_by.push(at);
            self.counts.feature(if upgrade.raised_by.len() == 1 { "level raised" } else { "level raised twice" });
        }
        if is_early {
            self.fail("level", format!("instance {at} raises the level, which not every member can execute"));
        } else if level != due {
            self.fail("level", format!("{place} comes to instance {at} at level {level} instead of {due}"));
        }
    }

    /// Stops a member whose release lacks the level that this instance needs. It starts again with one that has it.
    pub fn stops_for_level(&mut self, place: Place, at: InstanceId) -> bool {
        let upgrade = self.upgrade.as_mut().filter(|upgrade| upgrade.raised_by.first().is_some_and(|by| *by <= at));
        let lacks = upgrade.is_some_and(|upgrade| upgrade.gone_back.take_if(|it| *it == place).is_some());
        if lacks {
            self.counts.feature("stopped for lack of a level");
            self.end(place, End::Killed);
        }
        lacks
    }
}

/// The levels that a world goes through.
const PATHS: [&[Level]; 3] = [&[Level::HIGHEST], &[Level::FORGETTING], &[Level::FORGETTING, Level::HIGHEST]];
