//! Connects the replicas' actions to the world: its network, its application, its checks.

use std::collections::BTreeMap;

use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::checkpoint::CheckpointVote;
use mod_smart::{
    Action, Answer, Digest, Epoch, Event, InstanceId, Message, Recipients, Record, Regency, ReplicaId, Sealed,
    Statement, Tentative,
};

use super::{Own, Packet, World, application};
use crate::kit::host::{self, Effect, digests, is_recipient};

/// Everything a replica ever signed, through all losses of its disk: it must never contradict itself.
#[derive(Clone, Debug, Default)]
pub struct Said {
    votes: BTreeMap<(VoteKind, InstanceId, Epoch), Digest>,
    checkpoints: BTreeMap<InstanceId, Digest>,
    /// The highest regency of anything signed.
    highest: Option<Regency>,
    /// The highest regency of anything signed before the disk was lost.
    forgotten: Option<Regency>,
}

impl Said {
    /// The disk is lost: nothing of a regency that something was signed in may be signed again.
    pub fn forget(&mut self) {
        self.forgotten = self.highest;
    }

    pub fn votes(&self) -> usize {
        self.votes.len()
    }

    fn say(&mut self, me: ReplicaId, statement: &Statement) {
        let regency = match statement {
            Statement::Vote(Vote { kind, instance, epoch, digest }) => {
                let earlier = *self.votes.entry((*kind, *instance, *epoch)).or_insert(*digest);
                assert_eq!(earlier, *digest, "replica {me} votes twice in instance {instance}, epoch {epoch}");
                Regency(epoch.0)
            }
            Statement::StopData(data) => data.regency,
            Statement::Checkpoint(CheckpointVote { instance, digest }) => {
                let earlier = *self.checkpoints.entry(*instance).or_insert(*digest);
                assert_eq!(earlier, *digest, "replica {me} signs two states after instance {instance}");
                return;
            }
        };
        assert!(Some(regency) > self.forgotten, "replica {me} signs in regency {regency}, which it may have forgotten");
        self.highest = self.highest.max(Some(regency));
    }
}

/// What the application makes of a request to hand over. Whether its client may ask is the application's to know.
fn hand_over(request: &Sealed<mod_smart::Request>) -> Option<(Regency, ReplicaId)> {
    let text = std::str::from_utf8(&request.value().body).ok()?.strip_prefix("hand over ")?;
    let (regency, to) = text.split_once(" to ")?;
    Some((Regency(regency.parse().ok()?), ReplicaId(to.parse().ok()?)))
}

impl World {
    pub(super) fn perform(&mut self, me: ReplicaId, actions: Vec<Action>) {
        let is_silent = self.nodes[me.index()].replica.as_ref().is_some_and(mod_smart::Replica::is_silent);
        for action in actions {
            self.observe(me, &action, is_silent);
            let (node, is_signed) = (&mut self.nodes[me.index()], matches!(action, Action::Sign(..)));
            let snapshot = || application::snapshot(&node.delivered, node.padding, node.pages);
            match host::perform(me, &self.view, &mut node.disk, action, snapshot) {
                Some(Effect::Send(to, message)) => {
                    if is_signed && is_recipient(to, me, me) {
                        self.tell_itself(me, Own::Event(Event::Message(message.clone().loop_back(me))));
                    }
                    self.send(me, to, message);
                }
                Some(Effect::Save(_, None)) if node.skips_checkpoints => {}
                Some(Effect::Save(checkpoint, None)) if !node.save_time.is_zero() => self.save_slowly(me, checkpoint),
                Some(Effect::Save(checkpoint, certificate)) => {
                    self.tell_itself(me, Own::Saved(checkpoint, certificate))
                }
                Some(Effect::Tell(event)) => self.tell_itself(me, Own::Event(event)),
                None => {}
            }
        }
    }

    /// Runs the application and the world's own checks.
    fn observe(&mut self, me: ReplicaId, action: &Action, is_silent: bool) {
        let node = &mut self.nodes[me.index()];
        match action {
            Action::Sign(_, statement) => {
                assert!(!is_silent, "a silent replica signs {statement:?}");
                node.said.say(me, statement);
            }
            Action::Send(_, Message::Propose(_)) => assert!(!is_silent, "a silent replica proposes"),
            Action::Answer(id, digest, answer) => {
                if *answer == Answer::Held {
                    self.held.entry(*digest).or_default().insert(me);
                }
                self.answers.push((me, *id, *answer));
            }
            Action::Deliver(decision) => {
                let delivered = (decision.instance, digests(&decision.requests));
                if !node.ahead.is_empty() {
                    assert_eq!(node.ahead.remove(0), delivered, "not taken back");
                }
                node.delivered.push(delivered);
                for (regency, to) in decision.requests.iter().filter_map(hand_over) {
                    self.tell_itself(me, Own::Event(Event::HandOver { regency, to }));
                }
            }
            Action::DeliverTentatively(tentative) => self.foretell(me, tentative),
            Action::Retract => {
                self.retractions += usize::from(!node.ahead.is_empty());
                node.ahead.clear();
            }
            Action::TakeCheckpoint { instance, .. } => {
                assert_eq!(node.delivered.last().map(|(at, _)| at), Some(instance), "taken in its place");
            }
            Action::Report(misbehaviour) => node.reports.push(*misbehaviour),
            _ => {}
        }
    }

    fn foretell(&mut self, me: ReplicaId, tentative: &Tentative) {
        let node = &mut self.nodes[me.index()];
        let is_certified = |record: &Record| match record {
            Record::Certified(certificate) => {
                certificate.instance() == tentative.instance && certificate.epoch() == tentative.regency.into()
            }
            _ => false,
        };
        assert!(node.disk.journal.iter().any(is_certified), "the certificate is durable first");
        node.ahead.push((tentative.instance, digests(&tentative.requests)));
        let known = node.delivered.iter().chain(&node.ahead);
        assert!(known.clone().map(|(at, _)| at.0).eq(1..=tentative.instance.0), "in order and without gaps");
        let history = known.flat_map(|(_, digests)| digests.clone()).collect();
        self.foretold.entry((tentative.instance, history)).or_default().insert(me, tentative.regency);
    }

    /// Something a node began itself is done.
    pub(super) fn do_own(&mut self, me: ReplicaId, own: Own) -> Event {
        let node = &mut self.nodes[me.index()];
        match own {
            Own::Event(event) => event,
            Own::Saved(checkpoint, None) => node.disk.save(checkpoint, None),
            Own::Saved(state, certificate) => {
                node.delivered = application::restore(state.application.clone());
                let installed = node.disk.save(state, certificate);
                self.tell_itself(me, Own::Event(installed));
                // Until that arrives, no other event may make the replica deliver.
                Event::Wake
            }
        }
    }

    pub(super) fn send(&mut self, me: ReplicaId, to: Recipients, message: Message) {
        let mut sent = self.now;
        if matches!(message, Message::Chunk(..)) {
            sent = sent.after(self.nodes[me.index()].chunk_delay);
            *self.chunks_sent.entry(me).or_default() += 1;
        }
        let lie = self.nodes[me.index()].lie;
        let Some(message) = lie.map_or(Some(message.clone()), |lie| lie(message)) else { return };
        let bytes = message.encode();
        for peer in self.view.replicas().filter(|peer| *peer != me && is_recipient(to, me, *peer)) {
            if !self.cut.contains(&(me, peer)) && self.random(100) >= self.loss_percent {
                if let Some(adversary) = self.front_runner.filter(|_| matches!(message, Message::Decisions(_))) {
                    self.counter += 1;
                    self.queue.insert((self.now, self.counter), (peer, Packet::Bytes(adversary, bytes.clone())));
                }
                let at = self.nodes[peer.index()].receive(sent, bytes.len());
                self.post_at(at, peer, Packet::Sent(me, self.nodes[me.index()].life, bytes.clone()));
            }
        }
    }
}
