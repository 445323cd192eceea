//! Every set of signatures rests on votes that were really cast.
//!
//! Every decision has a proof that verifies, and each honest vote in it was cast. Every certified block has a quorum of
//! signers, at least one of them correct. Under the crash fault model no WRITE is sent, and one signer of a block is
//! enough. No checkpoint becomes stable by the votes of adversaries alone.

use std::collections::BTreeSet;

use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::{Digest, FaultModel, InstanceId, Message, Record, ReplicaId, Voters};

use super::checker::{Checker, Health, Observation, Scene};
use crate::actor::BlockPush;
use crate::keys::Keys;

#[derive(Default)]
pub(super) struct Certificate {
    /// The votes of honest replicas. A proof with other votes of theirs is forged, even if its signatures verify.
    cast: BTreeSet<(ReplicaId, Vote)>,
    /// The states that they have voted for.
    states: BTreeSet<(InstanceId, Digest)>,
}

impl Checker for Certificate {
    fn name(&self) -> &'static str {
        "certificate"
    }

    fn observe(&mut self, scene: &Scene<'_>, seen: &Observation<'_>) -> Result<(), String> {
        match seen {
            Observation::Durable(replica, Record::Voted(vote)) => {
                self.cast.insert((*replica, *vote));
                Ok(())
            }
            Observation::Delivered(replica, decision) => {
                let (proof, instance) = (&decision.proof, decision.instance);
                if proof.instance() != instance || proof.epoch() != decision.epoch {
                    return Err(format!("replica {replica} delivers instance {instance} with another one's proof"));
                }
                proof.verify(scene.view, &Keys).map_err(|error| {
                    format!("replica {replica} delivers instance {instance} with a proof that fails: {error}")
                })?;
                let (epoch, digest) = (proof.epoch(), proof.digest());
                let vote = Vote { kind: VoteKind::Accept, instance, epoch, digest };
                let honest = proof.voters().iter().filter(|voter| scene.health[voter.index()] != Health::Liar);
                match honest.into_iter().find(|voter| !self.cast.contains(&(*voter, vote))) {
                    Some(voter) => Err(format!(
                        "replica {replica} delivers instance {instance} with a vote that replica {voter} never cast"
                    )),
                    None => Ok(()),
                }
            }
            Observation::Certified(frontend, pushes) => {
                let is_signed = pushes.iter().all(|(signer, push)| push.is_signed_by(*signer));
                let voters = signers(pushes);
                let is_correct = scene.view.fault_model() == FaultModel::Crash || scene.view.is_any_correct(voters);
                if !is_signed || !scene.view.is_delivery_quorum(voters) || !is_correct {
                    return Err(format!("frontend {frontend} certifies a block without a quorum"));
                }
                Ok(())
            }
            Observation::Sent(replica, Message::Vote(signed))
                if signed.vote.kind == VoteKind::Write && !scene.view.has_writes() =>
            {
                Err(format!("replica {replica} sends a WRITE, though nobody needs one"))
            }
            Observation::Sent(_, Message::Checkpoint(signed)) => {
                self.states.insert((signed.vote.instance, signed.vote.digest));
                Ok(())
            }
            Observation::Received(replica, message) => match message.value() {
                Message::Stable(stable, _) if !self.states.contains(&(stable.instance(), stable.digest())) => {
                    Err(format!("replica {replica} takes a checkpoint for stable that only adversaries have voted for"))
                }
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

/// Distinct members that sign, as a set.
fn signers(pushes: &[(ReplicaId, BlockPush)]) -> Voters {
    pushes.iter().map(|(replica, _)| *replica).collect()
}
