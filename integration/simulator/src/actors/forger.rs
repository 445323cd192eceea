//! *Attack.* Forges what others should have signed: garbage, altered bytes, votes in another's name, signatures reused
//! for another kind, epoch or instance, certificates and proofs padded with repeated or foreign signatures, STOPDATA
//! that contain such certificates, SYNCs made of one replica's STOPDATA or of another regency's, and requests that
//! clients never sent.
//!
//! *Known as* holes 4 (certificates verified without instance, group, epoch or message type), 5 (an epoch in a collect
//! that is not bounded by the regency being left) and 2 (support counted over messages instead of replicas).
//!
//! *Defence.* One decoder turns bytes into messages. It enforces every limit, and verifies every signature over a
//! preimage that names group, kind, instance, epoch and digest.

use bytes::Bytes;
use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::message::DecidedBatch;
use mod_smart::synchronization::{Claim, SignedStopData};
use mod_smart::{
    Client, Digest, Epoch, Evidence, GroupId, InstanceId, Message, Regency, ReplicaId, Request, RequestId, Sealed,
    Sequence, SessionId, StopData, Sync,
};

use super::tools::forge::{self, Signatures};
use super::tools::memory::Memory;
use crate::actor::{Actor, ActorContext};

#[derive(Debug, Default)]
struct Forger {
    memory: Memory,
    /// A real message, to be altered.
    sample: Option<Bytes>,
}

pub(crate) fn make(_seed: u64) -> Box<dyn Actor> {
    Box::new(Forger::default())
}

impl Actor for Forger {
    fn name(&self) -> &'static str {
        "forger"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        self.memory.receive(&message);
        self.sample = Some(message.encode());
        if let Message::StopData(honest) = &message
            && context.random.bool()
            && let Some(bent) = self.bent_stop_data(honest, context)
        {
            return context.send(to, Message::StopData(bent));
        }
        context.send(to, message);
    }

    fn on_receive(&mut self, _from: ReplicaId, message: &Message, context: &mut ActorContext<'_>) -> bool {
        self.memory.receive(message);
        if let Message::Vote(signed) = message
            && context.random.u8(..8) == 0
        {
            self.pass_off(signed.vote, context);
        }
        true
    }

    fn on_tick(&mut self, context: &mut ActorContext<'_>) {
        let Some(to) = forge::somebody(context).filter(|_| context.random.u8(..4) == 0) else { return };
        match context.random.u8(..10) {
            0 => send_garbage(to, context),
            1 => self.send_bent(to, context),
            2 => self.send_false_vote(to, context),
            3 => self.send_false_decision(to, context),
            4 => self.send_false_stop_data(to, context),
            5 | 6 => self.send_false_sync(to, context),
            7 => self.send_false_checkpoint(to, context),
            8 => send_false_request(to, context),
            _ => self.send_foreign_vote(to, context),
        }
    }
}

impl Forger {
    /// One of the newest votes received, with its known signers.
    fn heard(&self, context: &mut ActorContext<'_>) -> Option<(Vote, Signatures)> {
        let recent: Vec<_> = self.memory.votes().rev().take(16).map(|(vote, s)| (vote, s.clone())).collect();
        context.random.choice(recent)
    }

    /// A real message with a few bytes changed, cut off somewhere.
    fn send_bent(&self, to: ReplicaId, context: &mut ActorContext<'_>) {
        let Some(mut bytes) = self.sample.as_ref().map(|sample| sample.to_vec()) else { return };
        for _ in 0..context.random.u8(1..4) {
            let at = context.random.usize(..bytes.len());
            bytes[at] = context.random.u8(..);
        }
        if context.random.bool() {
            bytes.truncate(context.random.usize(..=bytes.len()));
        }
        context.send_bytes(to, bytes.into());
    }

    /// A vote that somebody else cast, under our name or theirs, as another kind, or in another epoch.
    fn send_false_vote(&self, to: ReplicaId, context: &mut ActorContext<'_>) {
        let Some((vote, signatures)) = self.heard(context) else { return };
        let Some((voter, signature)) = signatures.into_iter().next() else { return };
        let Message::Vote(mut signed) = forge::vote(vote, context) else { return };
        signed.signature = signature;
        match context.random.u8(..4) {
            0 => {}
            1 => signed.voter = voter,
            2 => signed.vote.kind = other_kind(vote.kind),
            _ => signed.vote.epoch = vote.epoch.next(),
        }
        context.send(to, Message::Vote(signed));
    }

    /// Our own good signature, made for another group.
    fn send_foreign_vote(&self, to: ReplicaId, context: &mut ActorContext<'_>) {
        let Some((vote, _)) = self.heard(context) else { return };
        context.send(to, Message::Vote(vote.sign(GroupId([0; 32]), context.me, &context.key())));
    }

    /// Real votes of a quorum, and the batch they are for, as the proof of a decision: WRITEs for ACCEPTs, or the votes
    /// of this instance for the next.
    fn pass_off(&self, vote: Vote, context: &mut ActorContext<'_>) {
        let signatures = self.memory.signatures(vote);
        if !forge::is_quorum(&signatures, context.view) {
            return;
        }
        let Some(batch) = self.memory.batch(vote.digest) else { return };
        let request = |digest: &Digest| context.requests.iter().find(|request| request.digest() == *digest).cloned();
        let Some(requests) = batch.iter().map(request).collect::<Option<Vec<_>>>() else { return };
        let instance = match vote.kind {
            VoteKind::Write => vote.instance,
            VoteKind::Accept => vote.instance.next(),
        };
        let Some(proof) = forge::proof(Vote { kind: VoteKind::Accept, instance, ..vote }, &signatures) else { return };
        for to in context.others() {
            let requests = requests.clone();
            context.send(to, Message::Decisions(vec![DecidedBatch { proof: proof.clone(), requests }]));
        }
    }

    /// A proof that consists of WRITEs, of the adversaries' votes, and of signatures of another instance.
    fn send_false_decision(&self, to: ReplicaId, context: &mut ActorContext<'_>) {
        let Some((vote, signatures)) = self.heard(context) else { return };
        let Some(request) = context.requests.last().cloned() else { return };
        let digest = Digest::of_batch(&[request.digest()]);
        let ours = Vote { kind: VoteKind::Accept, digest, ..vote };
        let all = complete(ours, signatures, context);
        if let Some(proof) = forge::proof(ours, &all) {
            context.send(to, Message::Decisions(vec![DecidedBatch { proof, requests: vec![request] }]));
        }
    }

    /// A well signed STOPDATA with a certificate that is none, or one of an epoch that cannot be.
    fn false_stop_data(&self, context: &mut ActorContext<'_>) -> Option<SignedStopData> {
        let (vote, signatures) = self.heard(context)?;
        let regency = Regency(self.memory.regency.0.saturating_add(context.random.u64(1..3)));
        let digest = forge::invented_digest(context);
        let epoch = Epoch(regency.0.saturating_sub(context.random.u64(..2)));
        let ours = Vote { kind: VoteKind::Write, digest, epoch, ..vote };
        let claim = Claim::Written(forge::certificate(ours, &complete(ours, signatures.clone(), context))?);
        let accept = Vote { kind: VoteKind::Accept, ..ours };
        let delivered = forge::proof(accept, &complete(accept, signatures, context)).map(Evidence::Decision);
        let data = match delivered.filter(|_| context.random.bool()) {
            Some(delivered) => StopData { regency, delivered, claims: Vec::new() },
            None => StopData { regency, delivered: Evidence::Start, claims: vec![claim] },
        };
        Some(data.sign(context.group, context.me, &context.key()))
    }

    /// Our own STOPDATA, in its place and time, with a certificate or a proof inside that is none, for an instance that
    /// is open: invented, or made of signatures that stand under something else.
    fn bent_stop_data(&self, honest: &SignedStopData, context: &mut ActorContext<'_>) -> Option<SignedStopData> {
        let (heard, signatures) = self.heard(context)?;
        let data = &honest.data;
        let instance = InstanceId(data.delivered.instance().0 + context.random.u64(1..3));
        let digest = if context.random.bool() { heard.digest } else { forge::invented_digest(context) };
        let epoch = if context.random.bool() { heard.epoch } else { Epoch(data.regency.0.saturating_sub(1)) };
        let vote = Vote { kind: VoteKind::Write, instance, epoch, digest };
        let bent = if context.random.bool() {
            let accept = Vote { kind: VoteKind::Accept, ..vote };
            let proof = forge::proof(accept, &complete(accept, signatures, context))?;
            StopData { regency: data.regency, delivered: Evidence::Decision(proof), claims: Vec::new() }
        } else {
            let certificate = forge::certificate(vote, &complete(vote, signatures, context))?;
            StopData { claims: vec![Claim::Written(certificate)], ..data.clone() }
        };
        Some(bent.sign(context.group, context.me, &context.key()))
    }

    fn send_false_stop_data(&self, to: ReplicaId, context: &mut ActorContext<'_>) {
        if let Some(signed) = self.false_stop_data(context) {
            context.send(to, Message::StopData(signed));
        }
    }

    /// A SYNC without enough distinct replicas: one of them many times, those of several regencies, or the honest names
    /// over the adversaries' signatures.
    fn send_false_sync(&self, to: ReplicaId, context: &mut ActorContext<'_>) {
        let regency = self.memory.regency.next();
        let nothing = StopData { regency, delivered: Evidence::Start, claims: Vec::new() };
        let own = nothing.sign(context.group, context.me, &context.key());
        let n = context.view.n();
        let collects = match context.random.u8(..3) {
            0 => vec![own; n],
            1 => self.memory.collects().rev().take(n).cloned().chain([own]).collect(),
            _ => context.view.replicas().map(|sender| SignedStopData { sender, ..own.clone() }).collect(),
        };
        context.send(to, Message::Sync(Sync { regency, collects }));
    }

    /// A stable checkpoint of the adversaries' signatures, alone or among honest ones that were given for another, and
    /// a manifest that fits it.
    fn send_false_checkpoint(&self, to: ReplicaId, context: &mut ActorContext<'_>) {
        let Some(manifest) = forge::invented_manifest(context) else { return };
        let Some((mut vote, signatures)) = self.memory.checkpoints().next_back().map(|(v, s)| (v, s.clone())) else {
            return;
        };
        vote.digest = manifest.digest();
        let mut all = signatures;
        if context.random.bool() {
            all.clear();
            vote.instance = InstanceId(vote.instance.0 + context.random.choice([0, 20, 1000]).unwrap_or_default());
        }
        for adversary in context.coalition.iter() {
            if let Some(key) = context.key_of(adversary) {
                all.insert(adversary, vote.sign(context.group, adversary, &key).signature);
            }
        }
        if let Some(checkpoint) = forge::stable(vote, &all) {
            context.send(to, Message::Stable(checkpoint, manifest));
        }
    }
}

/// The adversaries' good signatures, and for everybody else whatever is at hand.
fn complete(vote: Vote, heard: Signatures, context: &ActorContext<'_>) -> Signatures {
    let mut all = forge::votes_of_coalition(vote, context);
    let own = vote.sign(context.group, context.me, &context.key()).signature;
    for replica in context.view.replicas() {
        all.entry(replica).or_insert_with(|| heard.get(&replica).copied().unwrap_or(own));
    }
    all
}

/// A request in the name of a frontend, which never asked for it.
fn send_false_request(to: ReplicaId, context: &mut ActorContext<'_>) {
    let Some(seen) = context.requests.last().map(|request| request.value().clone()) else { return };
    let Client::Frontend(_) = seen.id.client else { return };
    let id = RequestId {
        session: SessionId(seen.id.session.0),
        sequence: Sequence(seen.id.sequence.0.wrapping_add(1)),
        ..seen.id
    };
    let forged: Sealed<Request> = Request { id, body: seen.body }.seal(context.group, &context.key());
    context.send(to, Message::Bodies(vec![forged]));
}

fn send_garbage(to: ReplicaId, context: &mut ActorContext<'_>) {
    let length = context.random.usize(..300);
    let garbage = (0..length).map(|_| context.random.u8(..)).collect();
    context.send_bytes(to, garbage);
}

const fn other_kind(kind: VoteKind) -> VoteKind {
    match kind {
        VoteKind::Write => VoteKind::Accept,
        VoteKind::Accept => VoteKind::Write,
    }
}
