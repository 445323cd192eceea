//! The administrator adds, removes and replaces members, one change at a time, and starts the new nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use mod_smart::FaultModel;
use service_protocol::client::Ticket;
use service_protocol::command::{Change, Operation};
use service_protocol::folder::{FolderId, Folders};
use service_protocol::identity::PublicKey;
use service_protocol::membership::Membership;
use service_protocol::message::{Status, ToClient};
use service_protocol::succession::{SURVEY_PAUSE, awaited, can_begin};

use super::World;
use super::averages::CHANGES;
use super::happening::Happening;
use super::plan::{NODES_MAX, key_of, places};
use super::state::adversary::Adversary;
use super::state::node::{Disks, Node};
use crate::counts::WIDE;
use crate::plan::is_weighted;
use crate::queue::Place;

/// How far correct clocks are apart, in microseconds.
pub(super) const SKEW_MAX_US: u64 = 200_000;

impl World {
    pub(super) fn plan_change(&mut self) {
        let wait = self.plan.change_every.mul_f64(2.0 * self.random.f64());
        self.queue.after(self.now, wait, Happening::Change);
    }

    pub(super) fn change(&mut self) {
        if self.calm_since.is_some() {
            return;
        }
        self.plan_change();
        let (mut members, fresh) = (places(self.newest()), self.nodes.len());
        self.random.shuffle(&mut members);
        let (n, n_min) = (members.len(), if self.plan.model == FaultModel::Crash { 3 } else { 4 });
        let (kind, leaving, joining) = match self.random.u8(..6) {
            0 if n < 7 => ("member added", 0, 1),
            0..=2 if n > n_min => ("member removed", 1, 0),
            0..=3 => ("member replaced", 1, 1),
            _ => ("all members replaced", n, n),
        };
        members.splice(..leaving, fresh..fresh + joining);
        if fresh + joining <= NODES_MAX && self.propose(&members) {
            self.counts.fault(kind);
        }
    }

    /// Asks for these members, unless a change is in progress or too many of them are faulty or down.
    pub(super) fn propose(&mut self, members: &[Place]) -> bool {
        let last = self.newest().clone();
        if self.proposed.is_some() || *self.users[0].client.membership() != last {
            return false;
        }
        let next = self.plan.membership(Some(&last), members, &mut self.random);
        let Some(next) = self.expect(next) else { return false };
        self.review_lost_disks();
        if !self.tolerates(&next, None) {
            return false;
        }
        // Places are few, so no node is made for a change that would be refused.
        let is_ready = |place: &Place| self.nodes.get(*place).is_none_or(|node| node.process.is_some());
        let running = members.iter().copied().filter(is_ready).map(|place| (key_of(place), FolderId([0; 32])));
        if !can_begin(&last, &next, &running.collect()) {
            return false;
        }
        self.enlist(&next, &last).into_iter().for_each(|place| self.start(place));
        self.proposed = Some(next);
        self.survey(&[]);
        true
    }

    /// Sends the proposed change, holds it back, or gives it up, by what its members say. It has waited for `before`.
    pub(super) fn survey(&mut self, before: &[u32]) {
        let Some(next) = self.proposed.clone() else { return };
        let present = self.newest().clone();
        let (newest, answers) = (self.statuses(&next, Status::NEWEST), self.statuses(&next, present.number()));
        let folders: Folders = newest.iter().map(|(key, status)| (*key, status.folder)).collect();
        let behind = awaited(&present, &next, &newest, &answers, before);
        // Only an adversary makes the administrator time out, so an endless wait for a correct member breaks liveness.
        let is_in_vain = !behind.is_empty() && behind.iter().all(|id| self.nodes[*id as Place].adversary.is_some());
        if is_in_vain || !can_begin(&present, &next, &folders) {
            self.trace.say(self.now, || format!("=== the change to m{} is given up", next.number()));
            self.counts.note("changes given up");
            self.proposed = None;
        } else if behind.is_empty() {
            self.check_continuity(&next, before);
            let ticket = self.next_number();
            self.users[0].client.invoke(ticket, Operation::Change(Change { next, folders }));
            self.poll_user(0, None);
        } else {
            self.trace.say(self.now, || format!("=== the change to m{} waits for {behind:?}", next.number()));
            self.counts.note("waits before a change");
            self.queue.after(self.now, SURVEY_PAUSE, Happening::Survey(behind));
        }
    }

    /// What the members of `next` that run say of the membership with the number `asked`. No answer is lost or late.
    fn statuses(&mut self, next: &Membership, asked: u64) -> BTreeMap<PublicKey, Status> {
        let mut statuses = BTreeMap::new();
        for place in places(next) {
            let Some(status) = self.nodes[place].process.as_ref().map(|it| it.status(asked)) else { continue };
            if let Some(ToClient::Status(said)) = self.distort(place, ToClient::Status(status)) {
                statuses.insert(key_of(place), said);
            }
        }
        statuses
    }

    /// Makes and returns the nodes that are new, with the membership `given`. As many lie as the group tolerates, or
    /// one less.
    pub(super) fn enlist(&mut self, next: &Membership, given: &Membership) -> Vec<Place> {
        let mut fresh: Vec<Place> = places(next).into_iter().filter(|place| *place >= self.nodes.len()).collect();
        for _ in &fresh {
            self.nodes.push(Node {
                given: given.clone(),
                disks: Disks::default(),
                process: None,
                adversary: None,
                skew: self.random.u64(..=SKEW_MAX_US),
                slowness: Duration::ZERO,
                is_deaf: false,
                dies_in: None,
                has_lost_disk: false,
            });
        }
        self.random.shuffle(&mut fresh);
        for place in fresh.iter().copied().take(self.random.usize(1..=2)) {
            if self.tolerates(next, Some(place)) {
                self.nodes[place].adversary = Adversary::draw(&self.plan.actors, &mut self.random);
                self.counts.adversaries(self.nodes[place].adversary.is_some().into());
            }
        }
        let (view, window) = (next.view(), next.limits().instances_open_max);
        let features = [
            ("crash-only", view.fault_model() == FaultModel::Crash),
            ("weighted", is_weighted(view)),
            (WIDE, window > 1),
        ];
        features.into_iter().filter(|(_, is_so)| *is_so).for_each(|(what, _)| self.counts.feature(what));
        self.trace.say(self.now, || {
            let describe = |place: Place| match self.nodes[place].adversary {
                Some(Adversary { actor, deceit, .. }) => format!("{place} ({}, {deceit:?})", actor(0).name()),
                None => place.to_string(),
            };
            let members = places(next).into_iter().map(describe).collect::<Vec<_>>().join(", ");
            let (model, quorum) = (view.fault_model(), view.quorum_weight().0);
            format!("=== m{} is to be {members}: {model:?} faults, quorum {quorum}, window {window}", next.number())
        });
        fresh
    }

    /// A node has executed a change. The first to do so is often followed by a fault at once.
    pub(super) fn on_change_executed(&mut self, place: Place, next: Membership) {
        if next.number() == self.memberships.len() as u64 && self.proposed.as_ref() == Some(&next) {
            self.trace
                .say(self.now, || format!("=== {place} is the first to execute the change to m{}", next.number()));
            self.memberships.push(next.clone());
            self.counts.note(CHANGES);
            self.counts.note("memberships");
            if self.random.bool() {
                self.queue.at(self.now, Happening::FaultAt(place));
            }
        }
        self.check_membership(place, &next);
    }

    pub(super) fn on_change_done(&mut self, ticket: Ticket) {
        if self.proposed.take().as_ref() != Some(self.newest()) {
            self.fail("exactly once", format!("operation {ticket} has a result, and is no change that was executed"));
        }
    }
}
