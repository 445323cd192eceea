//! *Attack.* Equivocation.
//!
//! As leader it proposes two batches for one instance and epoch, one to each half of the group. In any role it sends
//! each half WRITE and ACCEPT for that half's batch, without waiting for a certificate.
//!
//! *Known as* the first attack on every agreement since Lamport, Shostak and Pease (1982).
//!
//! *Defence.* A correct replica writes once in an epoch, and two quorums share a correct replica, so at most one batch
//! gets a certificate. ACCEPTs count only as a quorum. The certificate, if there is one, binds the next regency.

use std::collections::BTreeMap;

use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::message::Propose;
use mod_smart::{Digest, Epoch, InstanceId, Message, ReplicaId};

use crate::actor::{Actor, ActorContext};
use crate::actors::tools::forge;
use crate::actors::tools::sides::{Side, other_batch, side};

/// Keeps two batches for each instance.
#[derive(Debug, Default)]
pub(crate) struct Equivocator {
    stories: BTreeMap<(InstanceId, Epoch), Story>,
}

/// The two batches of an instance.
#[derive(Debug)]
struct Story {
    front: Vec<Digest>,
    back: Option<Vec<Digest>>,
}

/// Stories that are remembered.
const STORIES_MAX: usize = 64;

pub(crate) fn make(_seed: u64) -> Box<dyn Actor> {
    Box::new(Equivocator::default())
}

impl Actor for Equivocator {
    fn name(&self) -> &'static str {
        "equivocator"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        match message {
            Message::Propose(propose) => self.propose(to, propose, context),
            Message::Vote(signed) if forge::is_own_vote(&signed, context) => self.vote(to, signed.vote, context),
            message => context.send(to, message),
        }
    }

    /// A leader of the coalition sends both batches; the honest replica gets only the first.
    fn on_receive(&mut self, from: ReplicaId, message: &Message, context: &mut ActorContext<'_>) -> bool {
        let Message::Propose(propose) = message else { return true };
        if !context.coalition.contains(from) {
            return true;
        }
        let at = (propose.instance, propose.epoch);
        match self.stories.get_mut(&at) {
            None => self.remember(at, propose.requests.clone()),
            Some(story) if story.front != propose.requests => {
                story.back = Some(propose.requests.clone());
                return false;
            }
            Some(_) => {}
        }
        true
    }
}

impl Equivocator {
    /// Proposes the batch of this replica's side. Other adversaries get both.
    pub(crate) fn propose(&mut self, to: ReplicaId, propose: Propose, context: &mut ActorContext<'_>) {
        let at = (propose.instance, propose.epoch);
        self.remember(at, propose.requests.clone());
        let Some(story) = self.stories.get_mut(&at) else { return };
        let back = story.back.get_or_insert_with(|| other_batch(&propose.requests, context)).clone();
        let other = Message::Propose(Propose { requests: back, ..propose });
        if context.coalition.contains(to) {
            context.send(to, Message::Propose(propose));
            context.send(to, other);
        } else if side(at.0, at.1, to) == Side::Front {
            context.send(to, Message::Propose(propose));
        } else {
            context.send(to, other);
        }
    }

    /// Sends WRITE and a premature ACCEPT for the batch of this replica's side.
    pub(crate) fn vote(&self, to: ReplicaId, vote: Vote, context: &mut ActorContext<'_>) {
        let story = self.stories.get(&(vote.instance, vote.epoch));
        let back = story.and_then(|story| story.back.as_ref()).map(|batch| Digest::of_batch(batch));
        let told = back.filter(|_| side(vote.instance, vote.epoch, to) == Side::Back);
        let vote = Vote { digest: told.unwrap_or(vote.digest), ..vote };
        context.send(to, forge::vote(vote, context));
        if vote.kind == VoteKind::Write && told.is_some() {
            context.send(to, forge::vote(Vote { kind: VoteKind::Accept, ..vote }, context));
        }
    }

    fn remember(&mut self, at: (InstanceId, Epoch), front: Vec<Digest>) {
        self.stories.entry(at).or_insert(Story { front, back: None });
        if self.stories.len() > STORIES_MAX {
            self.stories.pop_first();
        }
    }
}
