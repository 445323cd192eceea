//! Injects faults at random times, within what the protocol promises to survive.
//!
//! Adversaries and replicas whose disk lost synced data count towards `f` together. Crashes, power losses, pauses and
//! network faults are unlimited.

use std::time::Duration;

use fastrand::Rng;
use mod_smart::{FaultModel, Time};

use crate::checkers::{Health, Observation};
use crate::faults::FaultKind;
use crate::network::Network;
use crate::node::End;
use crate::queue::{Happening, Place, Relief};
use crate::world::{Phase, World};

impl World {
    /// Injects a fault, and plans the next one.
    pub fn strike(&mut self) {
        if self.phase != Phase::Safety {
            return;
        }
        let spread = 2 * self.plan.fault_every.as_nanos() as u64;
        let wait = Duration::from_nanos(self.nemesis.random.u64(..spread));
        self.queue.after(self.now, wait, Happening::Fault);
        if self.plan.faults.is_empty() || !self.is_founded() {
            return;
        }
        let kind = self.plan.faults[self.nemesis.random.usize(..self.plan.faults.len())];
        if self.inflict(kind) {
            self.counts.fault(kind.name());
        }
    }

    /// Whether the group has been founded. Before that nothing is written, so a power loss cannot be told from a disk
    /// loss. A replica that did lose its disk is not waited for.
    pub fn is_founded(&mut self) -> bool {
        let mut members = self.health.iter().zip(&self.nodes);
        self.nemesis.is_founded |= members.all(|(health, node)| *health != Health::Silenced || node.has_lost_disk);
        self.nemesis.is_founded
    }

    /// Whether this member has never voted, because its group is being founded.
    fn is_new(&self, place: Place) -> bool {
        self.health[place] == Health::Silenced && !self.nodes[place].has_lost_disk && !self.nemesis.is_founded
    }

    fn inflict(&mut self, kind: FaultKind) -> bool {
        let victim = self.draw_victim();
        self.trace.note(self.now, [10, kind as u64, victim as u64, 0], || format!("--- {} ({victim})", kind.name()));
        match kind {
            FaultKind::Kill => self.end(victim, End::Killed),
            FaultKind::PowerLoss => self.end(victim, End::PowerLost),
            FaultKind::PowerLossBetween => {
                self.nodes[victim].dies_in = Some(self.nemesis.random.u32(..40));
                true
            }
            FaultKind::PowerLossOfAll => {
                let running = self.nodes.iter().filter(|node| node.process.is_some()).count();
                for place in 0..self.nodes.len() {
                    self.end(place, End::PowerLost);
                }
                running > 0
            }
            FaultKind::Pause => {
                if !self.nodes[victim].is_up() {
                    return false;
                }
                self.nodes[victim].is_paused = true;
                let wait = self.draw_wait(50..1_500);
                self.queue.after(self.now, wait, Happening::Resume(victim));
                true
            }
            FaultKind::Partition | FaultKind::OneWay | FaultKind::LeaderCut => self.cut_links(kind, victim),
            FaultKind::Clog => {
                let (from, to) = (victim, self.nemesis.random.usize(..self.nodes.len()));
                let until = self.now.after(self.draw_wait(50..1_500));
                self.network.clog(from, to, until);
                from != to
            }
            FaultKind::Loss | FaultKind::Repeat | FaultKind::Reorder | FaultKind::SlowLinks => self.trouble(kind),
            FaultKind::SlowDisk => {
                self.nodes[victim].disk_delay = self.draw_wait(20..300);
                self.relieve_later(Relief::Disk(victim));
                true
            }
            FaultKind::FullDisk => {
                // What was written and not synced may be lost without anybody asking for it, and a process may have too
                // many files open.
                let choice = self.nemesis.random.u8(..8);
                if choice < 3 {
                    let node = &self.nodes[victim];
                    for disk in [&node.journal_disk, &node.states_disk, &node.ledger_disk] {
                        match choice {
                            0 => disk.memory().run_out_of_descriptors(),
                            _ => disk.memory().fail_to_write_later(),
                        }
                    }
                    return true;
                }
                let left = self.nemesis.random.u64(..6);
                // One disk may carry them all.
                let all = self.nemesis.random.u8(..4) == 0;
                for (place, node) in self.nodes.iter().enumerate() {
                    for disk in [&node.journal_disk, &node.states_disk, &node.ledger_disk] {
                        if all || place == victim {
                            disk.memory().fail_after(left, std::io::ErrorKind::StorageFull);
                        }
                    }
                }
                true
            }
            FaultKind::LostSync | FaultKind::WipedDisk | FaultKind::CorruptDisk | FaultKind::MisdirectedWrite => {
                self.break_disk(kind, victim)
            }
            FaultKind::FrontendRestart => {
                let at = self.nemesis.random.usize(..self.frontends.len());
                let mut effects = Vec::new();
                self.begin_session(at, &mut effects);
                self.grant(at, effects);
                true
            }
        }
    }

    fn cut_links(&mut self, kind: FaultKind, victim: Place) -> bool {
        let n = self.nodes.len();
        let leader = self.leader();
        let mut side: Vec<bool> = (0..n).map(|_| self.nemesis.random.bool()).collect();
        if kind != FaultKind::Partition {
            let alone = if kind == FaultKind::LeaderCut { leader } else { victim };
            side = (0..n).map(|place| place == alone).collect();
        }
        let (is_out, is_in) = match kind {
            FaultKind::OneWay => [(true, false), (false, true)][self.nemesis.random.usize(..2)],
            _ => (true, true),
        };
        for from in 0..n {
            for to in (0..n).filter(|to| side[from] != side[*to]) {
                if side[from] && is_out || side[to] && is_in {
                    self.network.cut(from, to);
                }
            }
        }
        self.relieve_later(Relief::Cuts);
        true
    }

    fn trouble(&mut self, kind: FaultKind) -> bool {
        trouble(&mut self.network, kind, &mut self.nemesis.random);
        self.relieve_later(Relief::Calm);
        true
    }

    /// Makes a disk lose or damage synced data, if the group tolerates one more such replica.
    pub fn break_disk(&mut self, kind: FaultKind, victim: Place) -> bool {
        let is_sound = |place: Place| self.health[place] == Health::Correct || self.is_new(place);
        let faulty = (0..self.nodes.len()).filter(|place| !is_sound(*place)).count();
        if !is_sound(victim) || faulty >= self.forgetful_max() {
            return false;
        }
        if kind == FaultKind::LostSync {
            self.health[victim] = Health::Amnesiac;
            self.nodes[victim].journal_disk.begin_lying();
            let wait = self.draw_wait(20..800);
            self.queue.after(self.now, wait, Happening::Relief(Relief::LyingDisk(victim)));
            return true;
        }
        self.end(victim, End::PowerLost);
        let node = &mut self.nodes[victim];
        let random = &mut self.nemesis.random;
        // What is damaged is seen when it is read, unless it is at the very end: that looks like a torn write.
        match kind {
            FaultKind::WipedDisk => {
                node.journal_disk = crate::node::disk::SimDisk::default();
                node.states_disk = crate::node::disk::SimDisk::default();
                node.ledger_disk = crate::node::disk::SimDisk::default();
                node.blocks_synced = 0;
                node.has_lost_disk = true;
                self.health[victim] = Health::Silenced;
            }
            _ => {
                let is_states = random.u8(..4) == 0;
                let disk = if is_states { &node.states_disk } else { &node.journal_disk };
                let file = if kind == FaultKind::CorruptDisk { disk.corrupt(random) } else { disk.misdirect(random) };
                let Some(file) = file else { return true };
                node.is_state_damaged = is_states;
                self.trace.say(self.now, || format!("{victim}: {file} is damaged"));
                self.health[victim] = Health::Amnesiac;
            }
        }
        let me = self.nodes[victim].me;
        self.observe(&Observation::Lost(me));
        true
    }

    /// How many replicas may be adversaries or have lost synced data. Under the crash fault model one at a time may
    /// have lost its disk, however many others are down.
    fn forgetful_max(&self) -> usize {
        match self.plan.view.fault_model() {
            FaultModel::Byzantine => self.plan.view.f(),
            FaultModel::Crash => self.plan.view.f().min(1),
        }
    }

    /// Ends a temporary fault.
    pub fn relieve(&mut self, relief: Relief) {
        match relief {
            Relief::Cuts => {
                for (a, b) in self.network.join() {
                    if a < self.nodes.len() && b < self.nodes.len() {
                        let wait = self.draw_wait(1..100);
                        self.queue.after(self.now, wait, Happening::Reconnected(a, b));
                    }
                }
            }
            Relief::Calm => self.network.calm(),
            Relief::Disk(place) => self.nodes[place].disk_delay = Duration::ZERO,
            Relief::LyingDisk(place) => {
                // The disk loses power even if no process is running on it, or it would go on skipping syncs.
                if !self.end(place, End::PowerLost) {
                    self.nodes[place].journal_disk.lose_power(&mut self.nemesis.random);
                }
            }
        }
    }

    /// Ends all faults. Only adversaries continue.
    pub fn end_faults(&mut self, now: Time) {
        self.now = now;
        self.phase = Phase::Liveness(now);
        self.trace.note(now, [11, 0, 0, 0], || "=== no more faults".to_owned());
        self.relieve(Relief::Cuts);
        self.relieve(Relief::Calm);
        for place in 0..self.nodes.len() {
            self.relieve(Relief::Disk(place));
            self.nodes[place].dies_in = None;
            if self.nodes[place].journal_disk.is_lying() {
                self.end(place, End::PowerLost);
            }
            self.nodes[place].journal_disk.memory().heal();
            self.nodes[place].states_disk.memory().heal();
            self.queue.after(now, Duration::from_millis(1), Happening::Resume(place));
            self.queue.after(now, Duration::from_millis(2), Happening::Start(place));
        }
        self.queue.after(now, Duration::from_millis(50), Happening::Settled);
    }

    fn relieve_later(&mut self, relief: Relief) {
        let wait = self.draw_wait(50..1_500);
        self.queue.after(self.now, wait, Happening::Relief(relief));
    }

    /// A time between these two.
    pub fn draw_wait(&mut self, millis: std::ops::Range<u64>) -> Duration {
        draw_wait(&mut self.nemesis.random, millis)
    }

    fn draw_victim(&mut self) -> Place {
        if self.nemesis.random.u8(..5) < 2 { self.leader() } else { self.nemesis.random.usize(..self.nodes.len()) }
    }

    /// The leader according to most running replicas.
    pub fn leader(&self) -> Place {
        let regencies = self.nodes.iter().filter_map(|node| Some(node.process.as_ref()?.replica.regency()));
        let mut regencies: Vec<_> = regencies.collect();
        regencies.sort_unstable();
        regencies.get(regencies.len() / 2).map_or(0, |regency| self.plan.view.leader(*regency).index())
    }
}

/// Makes all links lose, repeat, reorder or delay messages, until the network is calmed.
pub(crate) fn trouble(network: &mut Network, kind: FaultKind, random: &mut Rng) {
    match kind {
        FaultKind::Loss => network.loss = random.u32(10..300),
        FaultKind::Repeat => network.repeats = random.u32(50..500),
        FaultKind::Reorder => network.is_reordering = true,
        _ => network.slowness = random.u32(3..40),
    }
}

/// A time between these two. Short ones are as likely as long ones.
pub(crate) fn draw_wait(random: &mut Rng, millis: std::ops::Range<u64>) -> Duration {
    let (low, high) = (millis.start as f64, millis.end as f64);
    Duration::from_micros((low * (high / low).powf(random.f64()) * 1000.0) as u64)
}
