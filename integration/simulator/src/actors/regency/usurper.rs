//! *Attack.* Tries to overturn a decision that only one replica knows.
//!
//! It sends its ACCEPTs to one favourite, which decides alone whenever another vote is missing. In a regency that it
//! leads, it then proposes to all but the favourite another batch than a quorum wrote before. It also acts out of turn:
//! during an instance it sends a SYNC for the next regency that it would lead, built from STOPDATA of earlier
//! regencies, which lack the later WRITEs.
//!
//! *Known as* hole 3 (STOPDATA not bound to the regency being entered), hole 2 (support counted over messages), and a
//! selection that followers do not recompute.
//!
//! *Defence.* A SYNC holds distinct STOPDATA of a quorum, each of which names the regency under its sender's signature.
//! Every receiver computes the batch that binds the leader, and sends WRITE for no other.

use std::collections::BTreeMap;

use mod_smart::certificate::{SignedVote, Vote, VoteKind};
use mod_smart::message::Propose;
use mod_smart::synchronization::SignedStopData;
use mod_smart::{Digest, Epoch, InstanceId, Message, Regency, ReplicaId, Sync};

use crate::actor::{Actor, ActorContext};
use crate::actors::tools::forge;
use crate::actors::tools::memory::Memory;
use crate::actors::tools::sides::other_batch;

#[derive(Debug, Default)]
struct Usurper {
    memory: Memory,
    /// Where it tried last.
    tried: InstanceId,
}

pub(crate) fn make(_seed: u64) -> Box<dyn Actor> {
    Box::new(Usurper::default())
}

impl Actor for Usurper {
    fn name(&self) -> &'static str {
        "usurper"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        self.memory.receive(&message);
        let is_favourite = to == favourite(context);
        match message {
            Message::Propose(propose) if !is_favourite && self.was_written_before(&propose) => {
                let requests = other_batch(&propose.requests, context);
                self.push_through(to, Propose { requests, ..propose }, context);
            }
            Message::Vote(signed)
                if signed.vote.kind == VoteKind::Accept && forge::is_own_vote(&signed, context) && !is_favourite => {}
            message => context.send(to, message),
        }
    }

    fn on_receive(&mut self, _from: ReplicaId, message: &Message, context: &mut ActorContext<'_>) -> bool {
        self.memory.receive(message);
        if let Message::Vote(SignedVote { vote, .. }) = message
            && vote.kind == VoteKind::Accept
            && vote.instance > self.tried
            && context.random.u8(..4) == 0
        {
            self.usurp(*vote, context);
        }
        true
    }
}

/// The replica that is to decide alone: the next honest one in order.
fn favourite(context: &ActorContext<'_>) -> ReplicaId {
    let n = context.view.n() as u16;
    let circle = (1..n).map(|ahead| ReplicaId((context.me.0 + ahead) % n));
    circle.into_iter().find(|replica| !context.coalition.contains(*replica)).unwrap_or(context.me)
}

impl Usurper {
    /// Have votes for this instance been heard in an earlier epoch?
    fn was_written_before(&self, propose: &Propose) -> bool {
        let mut votes = self.memory.votes().map(|(vote, _)| vote);
        votes.any(|vote| vote.instance == propose.instance && vote.epoch < propose.epoch)
    }

    /// A proposal and every vote for it that adversaries have.
    fn push_through(&self, to: ReplicaId, propose: Propose, context: &mut ActorContext<'_>) {
        let (instance, epoch, digest) = (propose.instance, propose.epoch, Digest::of_batch(&propose.requests));
        context.send(to, Message::Propose(propose));
        for kind in [VoteKind::Write, VoteKind::Accept] {
            let vote = Vote { kind, instance, epoch, digest };
            for (voter, signature) in forge::votes_of_coalition(vote, context) {
                context.send(to, Message::Vote(SignedVote { vote, voter, signature }));
            }
        }
    }

    fn usurp(&mut self, vote: Vote, context: &mut ActorContext<'_>) {
        let ours = |regency: &Regency| context.view.leader(*regency) == context.me;
        let coming = (1..=context.view.n() as u64).map(|ahead| Regency(self.memory.regency.0.saturating_add(ahead)));
        let Some(regency) = coming.into_iter().find(ours) else { return };
        let mut oldest: BTreeMap<ReplicaId, SignedStopData> = BTreeMap::new();
        for collect in self.memory.collects() {
            oldest.entry(collect.sender).or_insert_with(|| collect.clone());
        }
        if !context.view.is_quorum(oldest.keys().copied().collect()) {
            return;
        }
        self.tried = vote.instance;
        let sync = Sync { regency, collects: oldest.into_values().collect() };
        let known = self.memory.batch(vote.digest).unwrap_or_default().to_vec();
        let requests = other_batch(&known, context);
        let propose = Propose { instance: vote.instance, epoch: Epoch(regency.0), requests };
        let favourite = favourite(context);
        for to in context.others().into_iter().filter(|to| *to != favourite) {
            context.send(to, Message::Sync(sync.clone()));
            self.push_through(to, propose.clone(), context);
        }
    }
}
