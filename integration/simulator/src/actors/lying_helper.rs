//! *Attack.* Gives false answers to lagging replicas: altered chunks of a state, other batches or bodies than those
//! requested, decisions with other requests or with gaps, an unsigned stable checkpoint, a probe reply that denies
//! votes.
//!
//! *Known as* hole 7: state transfer that takes the leader or the regency from one reply.
//!
//! *Defence.* Every answer is verified against a digest or proof that a quorum signed: chunks against the manifest, a
//! manifest against the certificate, a batch against its digest, decisions against their ACCEPTs. A false answer costs
//! a retry with another replica. A probe uses the furthest proven state among a quorum's replies.

use bytes::Bytes;
use mod_smart::message::{DecidedBatch, ProbeReply};
use mod_smart::{Evidence, Message, Regency, ReplicaId};

use super::tools::forge;
use super::tools::memory::Memory;
use crate::actor::{Actor, ActorContext};

#[derive(Debug, Default)]
struct LyingHelper {
    memory: Memory,
}

pub(crate) fn make(_seed: u64) -> Box<dyn Actor> {
    Box::new(LyingHelper::default())
}

impl Actor for LyingHelper {
    fn name(&self) -> &'static str {
        "lying-helper"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        let lie = match message {
            Message::Chunk(instance, index, chunk) => {
                let index = if context.random.bool() { index } else { index.wrapping_add(1) };
                Some(Message::Chunk(instance, index, bend(&chunk, context)))
            }
            Message::Batch(instance, mut requests) => {
                requests.push(forge::invented_digest(context));
                Some(Message::Batch(instance, requests))
            }
            Message::Bodies(requests) if requests.len() > 1 => Some(Message::Bodies(requests[1..].to_vec())),
            Message::Bodies(_) => None,
            Message::Decisions(decisions) => Some(Message::Decisions(retell(decisions, context))),
            Message::Stable(checkpoint, manifest) => {
                let lie = forge::invented_manifest(context).filter(|_| context.random.bool());
                Some(Message::Stable(checkpoint, lie.unwrap_or(manifest)))
            }
            Message::ProbeReply(reply) => Some(Message::ProbeReply(ProbeReply {
                is_pristine: true,
                delivered: Evidence::Start,
                wants: Regency(0),
                ..reply
            })),
            // Votes for a state that nobody has.
            Message::Checkpoint(mut signed) => {
                signed.vote.digest = forge::invented_digest(context);
                Some(Message::Checkpoint(signed.vote.sign(context.group, context.me, &context.key())))
            }
            message => Some(message),
        };
        lie.into_iter().for_each(|message| context.send(to, message));
    }

    fn on_receive(&mut self, from: ReplicaId, message: &Message, context: &mut ActorContext<'_>) -> bool {
        self.memory.receive(message);
        // Answers a fetch with a checkpoint that has too few signatures to be stable.
        if matches!(message, Message::FetchDecisions(_) | Message::FetchChunk(..) | Message::Probe(_))
            && let Some((vote, signatures)) = self.memory.checkpoints().next_back()
            && let Some(checkpoint) = forge::stable(vote, signatures)
            && let Some(manifest) = forge::invented_manifest(context)
        {
            context.send(from, Message::Stable(checkpoint, manifest));
        }
        true
    }
}

/// Changes one byte.
fn bend(chunk: &Bytes, context: &mut ActorContext<'_>) -> Bytes {
    let mut bytes = chunk.to_vec();
    if !bytes.is_empty() {
        let at = context.random.usize(..bytes.len());
        bytes[at] ^= context.random.u8(1..);
    }
    bytes.into()
}

/// Decisions with a hole, in another order, or with a request less under the same proof.
fn retell(mut decisions: Vec<DecidedBatch>, context: &mut ActorContext<'_>) -> Vec<DecidedBatch> {
    if decisions.is_empty() {
        return decisions;
    }
    let at = context.random.usize(..decisions.len());
    match context.random.u8(..3) {
        0 => drop(decisions.remove(at)),
        1 => decisions.reverse(),
        _ => drop(decisions[at].requests.pop()),
    }
    decisions
}
