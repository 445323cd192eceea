//! Tracks the decisions that can be proven: by a replica that has received a quorum's ACCEPTs, or by all adversaries
//! together, who add their own signatures.
//!
//! Such a decision need not have been delivered or announced: the holder of a proof can show it at any later time.

use std::collections::BTreeMap;

use mod_smart::certificate::{SignedVote, Vote, VoteKind};
use mod_smart::{Digest, Epoch, InstanceId, Message, ReplicaId, Voters};

use super::checker::{Health, Observation, Scene};

/// A decision: the batch, and the first epoch that it can be proven for.
pub(super) type Decided = (Digest, Epoch);

#[derive(Default)]
pub(super) struct Provable {
    /// The ACCEPTs that each replica has received since it started. Adversaries share one entry and never lose it.
    heard: BTreeMap<Option<ReplicaId>, BTreeMap<Vote, Voters>>,
    decided: BTreeMap<InstanceId, Vec<Decided>>,
}

impl Provable {
    pub fn observe(&mut self, scene: &Scene<'_>, seen: &Observation<'_>) {
        match seen {
            Observation::Received(by, message) => {
                if let Message::Vote(signed) = message.value() {
                    self.receive(scene, *by, signed);
                }
            }
            Observation::Sent(by, Message::Vote(signed)) => self.receive(scene, *by, signed),
            Observation::Delivered(_, decision) => {
                self.note(decision.instance, decision.proof.digest(), decision.epoch);
            }
            Observation::Started(replica, _) => drop(self.heard.remove(&Some(*replica))),
            _ => {}
        }
    }

    /// What can be decided for an instance; more than one batch is a fork.
    pub fn of(&self, instance: InstanceId) -> &[Decided] {
        self.decided.get(&instance).map_or(&[], Vec::as_slice)
    }

    /// Every decision after this instance, in order.
    pub fn after(&self, instance: InstanceId) -> impl Iterator<Item = (InstanceId, Decided)> {
        let later = self.decided.range(instance.next()..);
        later.flat_map(|(instance, decided)| decided.iter().map(|one| (*instance, *one)))
    }

    fn receive(&mut self, scene: &Scene<'_>, by: ReplicaId, signed: &SignedVote) {
        let vote = signed.vote;
        if vote.kind != VoteKind::Accept {
            return;
        }
        let is_adversary = |replica: &ReplicaId| scene.health[replica.index()] == Health::Liar;
        let listener = (!is_adversary(&by)).then_some(by);
        let voters = self.heard.entry(listener).or_default().entry(vote).or_default();
        voters.insert(signed.voter);
        let adversaries = scene.view.replicas().filter(|replica| listener.is_none() && is_adversary(replica));
        let voters = voters.iter().chain(adversaries).collect();
        if scene.view.is_quorum(voters) {
            self.note(vote.instance, vote.digest, vote.epoch);
        }
    }

    fn note(&mut self, instance: InstanceId, digest: Digest, epoch: Epoch) {
        let decided = self.decided.entry(instance).or_default();
        match decided.iter_mut().find(|(known, _)| *known == digest) {
            Some((_, first)) => *first = epoch.min(*first),
            None => decided.push((digest, epoch)),
        }
    }
}
