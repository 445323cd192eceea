//! The properties of a service's world.
//!
//! | property | what holds |
//! |---|---|
//! | linearizability | one order of the operations explains all that clients saw, and respects real time |
//! | exactly once | no operation is executed at two positions |
//! | agreement | all nodes have the same decisions, executions, checkpoints and founding states |
//! | time | the agreed time never goes back, and lies between the correct clocks at the start and now |
//! | succession | nodes and clients believe only in memberships that were executed |
//! | continuity | unless one that stays lies, no change is sent whose quorum needs a member that lags or was awaited |
//! | uniqueness | a replica is told that it is new only if it has never run in that group, with any disk |
//! | one history | no correct member says that the group has two histories, whatever states `f` others sign |
//! | liveness | after the faults, every client finishes, and every correct member serves, votes and has the time |

use std::time::Duration;

use mod_smart::{Decision, InstanceId, Manifest, Sealed, Voters};
use service_protocol::membership::Membership;

use super::changes::SKEW_MAX_US;
use super::happening::{Happening, Run};
use super::plan::{NODES_MAX, places};
use super::state::replica::Hosted;
use super::{World, linearizability};
use crate::clocks::TODAY_US;
use crate::queue::Place;

impl World {
    /// Checks what the service of this node has just executed.
    pub(super) fn check_executions(&mut self, place: Place) {
        while let Ok(executed) = self.checks.witness.1.try_recv() {
            self.checks.times.insert(place, executed.micros);
            if let Err((property, what)) = self.checks.judge(executed, TODAY_US + SKEW_MAX_US + self.now.0 / 1000) {
                self.fail(property, format!("node {place} executes {what}"));
            }
        }
    }

    pub(super) fn check_decision(&mut self, place: Place, membership: u64, decision: &Decision) {
        let (instance, batch) = (decision.instance, decision.requests.iter().map(Sealed::digest).collect::<Vec<_>>());
        self.trace.note(self.now, [6, place as u64, membership, instance.0], || {
            format!("{place} delivers m{membership} i{instance} [{}]", batch.len())
        });
        if self.checks.decisions.insert((membership, instance), batch.clone()).is_some_and(|first| first != batch) {
            self.fail("agreement", format!("node {place} delivers another batch in m{membership} i{instance}"));
        }
        self.counts.decisions = self.checks.decisions.len() as u64;
    }

    pub(super) fn check_state(&mut self, place: Place, at: (u64, InstanceId), manifest: &Manifest) {
        if *self.checks.states.entry(at).or_insert_with(|| manifest.digest()) != manifest.digest() {
            self.fail("agreement", format!("node {place} has another state after m{} i{}", at.0, at.1));
        }
    }

    pub(super) fn check_dissent(&mut self, run: Run) {
        let Some(Hosted { place, membership, store, dissent, work, .. }) = self.replicas.get_mut(&run) else { return };
        let (place, number) = (*place, membership.number());
        let has_two_histories =
            dissent.has_two_histories(membership.view(), store.stable_instance(), &work.divergences);
        if has_two_histories && self.nodes[place].adversary.is_none() {
            self.fail("one history", format!("node {place} says that m{number} has two histories"));
        }
    }

    pub(super) fn check_membership(&mut self, place: Place, believed: &Membership) {
        if self.memberships.get(believed.number() as usize) != Some(believed) {
            self.fail("succession", format!("{place} believes in an m{} that nobody asked for", believed.number()));
        }
    }

    /// Judges a change that is being sent by what the nodes are, not by what they say. It has waited for `awaited`.
    pub(super) fn check_continuity(&mut self, next: &Membership, awaited: &[u32]) {
        let present = self.newest();
        let (mut running, mut serving) = (Voters::NONE, Voters::NONE);
        for (replica, member) in next.places().filter(|(_, member)| present.replica_of(member.key).is_some()) {
            let node = &self.nodes[member.id as Place];
            if node.adversary.is_some() {
                return;
            }
            let Some(process) = node.process.as_ref().filter(|it| it.lineage.newest() == present) else { continue };
            running.insert(replica);
            if process.status(present.number()).is_serving {
                serving.insert(replica);
            }
        }
        if (next.view().is_quorum(running) || !awaited.is_empty()) && !next.view().is_quorum(serving) {
            self.fail("continuity", format!("m{} is asked for while its quorum still catches up", next.number()));
        }
    }

    pub(super) fn check_uniqueness(&mut self, place: Place, membership: u64) {
        if self.checks.started.contains(&(place, membership)) {
            self.fail("uniqueness", format!("node {place} takes itself for new in m{membership}, and has run there"));
        }
    }

    pub(super) fn check_history(&mut self) {
        for (key, entries) in std::mem::take(&mut self.checks.history) {
            if let Err(entry) = linearizability::check(&entries.into_values().collect::<Vec<_>>()) {
                self.fail("linearizability", format!("no order of the operations on key {key} explains {entry:?}"));
            }
        }
    }

    pub(super) fn look(&mut self) {
        self.is_settled = self.unsettled().is_empty();
        self.queue.after(self.now, Duration::from_millis(100), Happening::Look);
    }

    /// Who has not got over the faults yet.
    pub(super) fn unsettled(&self) -> Vec<String> {
        let (calm, number) = (self.calm_since.unwrap_or(self.now), self.newest().number());
        let mut unsettled = Vec::from_iter(self.proposed.as_ref().map(|_| "the change has no result".to_owned()));
        for place in places(self.newest()).into_iter().filter(|place| self.nodes[*place].adversary.is_none()) {
            let process = self.nodes[place].process.as_ref();
            let lack = match self.newest_replica(place) {
                None => "has no replica",
                Some(hosted) if !hosted.is_voting() => "does not vote",
                _ if !process.is_some_and(|process| process.status(number).is_serving) => "does not serve",
                _ if self.checks.times.get(&place) < Some(&(TODAY_US + calm.0 / 1000)) => "lags in time",
                _ => continue,
            };
            unsettled.push(format!("member {place} of m{number} {lack}"));
        }
        for (at, user) in self.users.iter().enumerate() {
            if user.finished.iter().any(|began| *began < calm) || user.in_flight.values().any(|it| it.1 < calm) {
                unsettled.push(format!("client {} waits", NODES_MAX + at));
            }
        }
        unsettled
    }
}
