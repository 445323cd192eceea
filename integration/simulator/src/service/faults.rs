//! Injects faults at random times. Adversaries and lost disks count towards `f` together; all other faults are
//! unlimited.

use std::time::Duration;

use mod_smart::FaultModel;
use service_protocol::membership::Membership;

use super::World;
use super::happening::{Happening, Relief};
use super::plan::{CLIENTS, NODES_MAX, place_of, places};
use super::state::node::Disks;
use super::state::replica::Hosted;
use crate::faults::FaultKind;
use crate::node::End;
use crate::queue::Place;
use crate::world::faults::nemesis::{draw_wait, trouble};

impl World {
    /// Injects a fault, mostly at a member of the newest membership, and plans the next one.
    pub(super) fn strike_again(&mut self) {
        if self.calm_since.is_some() {
            return;
        }
        let wait = self.plan.fault_every.mul_f64(2.0 * self.random.f64());
        self.queue.after(self.now, wait, Happening::Fault);
        let (members, anybody) = (places(self.newest()), self.random.usize(..self.nodes.len()));
        let victim = match self.random.u8(..12) {
            0 => {
                let at = self.random.usize(..CLIENTS);
                self.counts.fault("session ended");
                return self.end_session(at);
            }
            1 => {
                let Some(victim) = self.random.choice(members) else { return };
                self.counts.fault("consensus unheard");
                self.nodes[victim].is_deaf = true;
                return self.relieve_later(Relief::Deafness(victim));
            }
            2 | 3 => None,
            4..7 => self.leader(),
            _ => self.random.choice(members),
        };
        self.strike(victim.unwrap_or(anybody));
    }

    pub(super) fn strike(&mut self, victim: Place) {
        let Some(&kind) = self.random.choice(&self.plan.faults).filter(|_| self.calm_since.is_none()) else { return };
        if kind == FaultKind::WipedDisk && !self.may_lose_disk(victim) {
            return;
        }
        self.trace.note(self.now, [10, kind as u64, victim as u64, 0], || format!("--- {} ({victim})", kind.name()));
        self.counts.fault(kind.name());
        match kind {
            FaultKind::Kill => self.end(victim, End::Killed),
            FaultKind::PowerLoss => self.end(victim, End::PowerLost),
            FaultKind::PowerLossBetween => self.nodes[victim].dies_in = Some(self.random.u32(..12)),
            FaultKind::PowerLossOfAll => (0..self.nodes.len()).for_each(|place| self.end(place, End::PowerLost)),
            FaultKind::WipedDisk => self.wipe(victim),
            FaultKind::Partition | FaultKind::OneWay | FaultKind::LeaderCut => self.cut_links(kind, victim),
            FaultKind::Clog => {
                let until = self.now.after(draw_wait(&mut self.random, 50..1_500));
                for from in (0..NODES_MAX + CLIENTS).filter(|_| self.random.bool()) {
                    self.network.clog(from, victim, until);
                }
            }
            FaultKind::SlowDisk => {
                self.nodes[victim].slowness = draw_wait(&mut self.random, 20..300);
                self.relieve_later(Relief::Slowness(victim));
            }
            FaultKind::FrontendRestart => {
                // Its operations never return. It starts from any membership, as from an old file.
                let (at, known) = (self.random.usize(1..CLIENTS), self.random.usize(..self.memberships.len()));
                self.users[at] = self.new_user(at, self.memberships[known].clone());
            }
            _ => {
                trouble(&mut self.network, kind, &mut self.random);
                self.relieve_later(Relief::Calm);
            }
        }
    }

    /// Cuts two random sides apart, clients included, or one node from all others.
    fn cut_links(&mut self, kind: FaultKind, victim: Place) {
        let alone = if kind == FaultKind::LeaderCut { self.leader().unwrap_or(victim) } else { victim };
        let is_inside = |place| if kind == FaultKind::Partition { self.random.bool() } else { place == alone };
        let inside: Vec<bool> = (0..NODES_MAX + CLIENTS).map(is_inside).collect();
        let deaf_side = (kind == FaultKind::OneWay).then(|| self.random.bool());
        for (from, to) in (0..inside.len()).flat_map(|from| (0..inside.len()).map(move |to| (from, to))) {
            if inside[from] != inside[to] && deaf_side.is_none_or(|side| side == inside[to]) {
                self.network.cut(from, to);
            }
        }
        self.relieve_later(Relief::Cuts);
    }

    /// Ends the node's process, which restarts after a while.
    pub(super) fn end(&mut self, place: Place, end: End) {
        let wait = draw_wait(&mut self.random, 5..1_200);
        self.queue.after(self.now, wait, Happening::Start(place));
        self.nodes[place].dies_in = None;
        let Some(process) = self.nodes[place].process.take() else { return };
        self.trace.say(self.now, || format!("{place} ends: {end:?}"));
        process.replicas.into_values().for_each(|run| self.stop_replica(run));
        if end == End::PowerLost {
            let Disks { foundings, groups, .. } = &self.nodes[place].disks;
            groups.values().flatten().chain(foundings.values()).for_each(|disk| disk.lose_power(&mut self.random));
        }
        self.on_reachable(place, false);
    }

    /// Counts a step of the node. Returns whether its power has failed before it.
    pub(super) fn dies_now(&mut self, place: Place) -> bool {
        match &mut self.nodes[place].dies_in {
            Some(0) => self.end(place, End::PowerLost),
            Some(left) => *left -= 1,
            None => {}
        }
        self.nodes[place].process.is_none()
    }

    pub(super) fn wipe(&mut self, place: Place) {
        self.end(place, End::PowerLost);
        (self.nodes[place].disks, self.nodes[place].has_lost_disk) = (Disks::default(), true);
    }

    /// Whether every membership of this node tolerates it. A member that has yet to vote counts like a lost disk.
    fn may_lose_disk(&mut self, victim: Place) -> bool {
        self.review_lost_disks();
        let has_voted = self.nodes[victim].disks.groups.contains_key(&self.newest().number());
        let is_spared = self.count_unfit(Some(victim)) <= faulty_max(self.newest());
        (is_spared || !has_voted)
            && self.memberships.iter().chain(&self.proposed).all(|it| self.tolerates(it, Some(victim)))
    }

    /// How many members of the newest membership lie or do not vote, with one more.
    fn count_unfit(&self, more: Option<Place>) -> usize {
        let is_unfit =
            |place: &Place| self.nodes[*place].adversary.is_some() || !self.is_voting(*place) || more == Some(*place);
        places(self.newest()).into_iter().filter(is_unfit).count()
    }

    /// Whether few enough of its members lie or have lost their disks, with one more.
    pub(super) fn tolerates(&self, membership: &Membership, more: Option<Place>) -> bool {
        let is_faulty = |place: &Place| {
            more == Some(*place)
                || self.nodes.get(*place).is_some_and(|node| node.adversary.is_some() || node.has_lost_disk)
        };
        places(membership).into_iter().filter(is_faulty).count() <= faulty_max(membership)
    }

    /// A node has made up for its disk once it knows the newest membership, that has begun, and it votes if a member.
    /// One that is about to join counts as a member, since the change names the folder that it has lost.
    pub(super) fn review_lost_disks(&mut self) {
        let newest = self.newest().clone();
        let members: Vec<Place> = [&newest].into_iter().chain(&self.proposed).flat_map(places).collect();
        for place in 0..self.nodes.len() {
            let knows = self.nodes[place].process.as_ref().is_some_and(|it| *it.lineage.newest() == newest);
            if knows && self.checks.has_begun(newest.number()) && (!members.contains(&place) || self.is_voting(place)) {
                self.nodes[place].has_lost_disk = false;
            }
        }
    }

    pub(super) fn is_voting(&self, place: Place) -> bool {
        self.newest_replica(place).is_some_and(Hosted::is_voting)
    }

    pub(super) fn newest_replica(&self, place: Place) -> Option<&Hosted> {
        self.replicas.get(&self.run_at(place, self.newest().number())?)
    }

    /// The leader of the highest regency of the newest group.
    pub(super) fn leader(&self) -> Option<Place> {
        let replicas = places(self.newest()).into_iter().filter_map(|place| self.newest_replica(place));
        place_of(self.newest(), self.newest().view().leader(replicas.map(|it| it.replica.regency()).max()?))
    }

    fn relieve_later(&mut self, relief: Relief) {
        let wait = draw_wait(&mut self.random, 50..3_000);
        self.queue.after(self.now, wait, Happening::Relief(relief));
    }

    pub(super) fn relieve(&mut self, relief: Relief) {
        match relief {
            Relief::Cuts => {
                for (here, there) in self.network.join().into_iter().flat_map(|(a, b)| [(a, b), (b, a)]) {
                    let process = self.nodes.get(here).and_then(|node| node.process.as_ref());
                    let runs = process.map(|process| process.replicas.clone()).unwrap_or_default();
                    runs.into_values().for_each(|run| self.connect(run, there));
                }
            }
            Relief::Deafness(place) => self.nodes[place].is_deaf = false,
            Relief::Calm => self.network.calm(),
            Relief::Slowness(place) => self.nodes[place].slowness = Duration::ZERO,
        }
    }

    /// Ends all faults. Only adversaries continue.
    pub(super) fn end_faults(&mut self) {
        self.calm_since = Some(self.now);
        self.trace.note(self.now, [11, 0, 0, 0], || "=== no more faults".to_owned());
        self.relieve(Relief::Cuts);
        self.relieve(Relief::Calm);
        for place in 0..self.nodes.len() {
            let node = &mut self.nodes[place];
            (node.slowness, node.dies_in, node.is_deaf) = (Duration::ZERO, None, false);
            self.queue.at(self.now, Happening::Start(place));
        }
        self.queue.at(self.now, Happening::Look);
    }
}

/// Where members only crash, one at a time may have lost its disk.
fn faulty_max(membership: &Membership) -> usize {
    match membership.view().fault_model() {
        FaultModel::Byzantine => membership.view().f(),
        FaultModel::Crash => membership.view().f().min(1),
    }
}
