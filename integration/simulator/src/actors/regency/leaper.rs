//! *Attack.* Skips open instances.
//!
//! Its STOPDATA names any decided instance as its last delivery, with that proof alone or with those of the preceding
//! instances, or names a state that a quorum signed. All of that is authentic, but omits what came later.
//!
//! *Defence.* A proof says nothing about the instances that were open beside it, so it counts only together with
//! theirs. Other replicas report what came later: any one STOPDATA of a SYNC may be incomplete.

use mod_smart::certificate::VoteKind;
use mod_smart::limits::INSTANCES_OPEN_MAX;
use mod_smart::synchronization::{Claim, SignedStopData};
use mod_smart::{Evidence, Message, Proof, Regency, ReplicaId, StopData, Sync};

use crate::actor::{Actor, ActorContext};
use crate::actors::tools::forge;
use crate::actors::tools::memory::Memory;

#[derive(Debug)]
struct Leaper {
    memory: Memory,
    shows: Shows,
}

/// What it shows of its last delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shows {
    State,
    Proof,
    /// With those before it, as far as it can make them.
    Proofs,
}

pub(crate) fn make(seed: u64) -> Box<dyn Actor> {
    let shows = [Shows::State, Shows::Proof, Shows::Proofs][(seed % 3) as usize];
    Box::new(Leaper { memory: Memory::default(), shows })
}

impl Actor for Leaper {
    fn name(&self) -> &'static str {
        "leaper"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        self.memory.receive(&message);
        match message {
            Message::StopData(signed) => {
                let lie = self.leap(signed.data.regency, context.me, context).unwrap_or(signed);
                context.send(to, Message::StopData(lie));
            }
            Message::Sync(sync) => {
                let mut retell =
                    |collect: SignedStopData| self.leap(sync.regency, collect.sender, context).unwrap_or(collect);
                let collects = sync.collects.into_iter().map(&mut retell).collect();
                context.send(to, Message::Sync(Sync { regency: sync.regency, collects }));
            }
            message => context.send(to, message),
        }
    }

    fn on_receive(&mut self, _from: ReplicaId, message: &Message, _hand: &mut ActorContext<'_>) -> bool {
        self.memory.receive(message);
        true
    }
}

impl Leaper {
    /// An adversary's STOPDATA with an arbitrary last delivery. `None` if the replica is honest, or nothing is decided
    /// yet.
    fn leap(&self, regency: Regency, adversary: ReplicaId, context: &mut ActorContext<'_>) -> Option<SignedStopData> {
        let key = context.key_of(adversary)?;
        let (delivered, claims) = match self.shows {
            Shows::State => (self.state(context)?, Vec::new()),
            Shows::Proof | Shows::Proofs => self.decision(context)?,
        };
        Some(StopData { regency, delivered, claims }.sign(context.group, adversary, &key))
    }

    /// One of the last decisions that adversaries can prove, and perhaps what else they can prove of the instances
    /// before it.
    fn decision(&self, context: &mut ActorContext<'_>) -> Option<(Evidence, Vec<Claim>)> {
        let heard = self.memory.votes().filter(|(vote, _)| vote.kind == VoteKind::Accept);
        let mut proofs: Vec<Proof> = heard
            .filter_map(|(vote, signatures)| {
                let mut signatures = signatures.clone();
                signatures.extend(forge::votes_of_coalition(vote, context));
                forge::is_quorum(&signatures, context.view).then(|| forge::proof(vote, &signatures)).flatten()
            })
            .collect();
        proofs.dedup_by_key(|proof| proof.instance());
        proofs.truncate(proofs.len().saturating_sub(context.random.usize(..DECISIONS_MAX)));
        let last = proofs.pop()?;
        let before = proofs.into_iter().rev().zip(1..INSTANCES_OPEN_MAX as u64);
        let beside = before.take_while(|(proof, below)| proof.instance().0 + below == last.instance().0);
        let mut claims: Vec<Claim> = match self.shows {
            Shows::Proofs => beside.map(|(proof, _)| Claim::Decided(proof)).collect(),
            _ => Vec::new(),
        };
        claims.reverse();
        Some((Evidence::Decision(last), claims))
    }

    /// The last state that a quorum signed, adversaries among them.
    fn state(&self, context: &ActorContext<'_>) -> Option<Evidence> {
        let stable = self.memory.checkpoints().rev().find_map(|(vote, signatures)| {
            let mut signatures = signatures.clone();
            let sign = |adversary| {
                Some((adversary, vote.sign(context.group, adversary, &context.key_of(adversary)?).signature))
            };
            signatures.extend(context.coalition.iter().filter_map(sign));
            forge::is_quorum(&signatures, context.view).then(|| forge::stable(vote, &signatures)).flatten()
        });
        stable.map(Evidence::Checkpoint)
    }
}

/// Among so many of the newest decisions it chooses.
const DECISIONS_MAX: usize = 4;
