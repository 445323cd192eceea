//! The state of one run of VP-Consensus (thesis, appendix B).
//!
//! An instance holds the proposals, the votes on them and the resulting certificates. It is a plain value that never
//! waits and does not know other instances. Its methods report what changed, and [`crate::replica::Replica`] decides
//! what to do.

mod tally;

use std::collections::{BTreeMap, BTreeSet};

use self::tally::{Counted, Tally};
use crate::certificate::{Proof, SignedVote, Vote, VoteKind, WriteCertificate};
use crate::id::{Digest, Epoch, InstanceId, ReplicaId};
use crate::message::Propose;
use crate::quorum::{View, Voters};
use crate::record::Record;

/// A consensus instance that is in progress, or whose messages have arrived early.
#[derive(Debug, Default)]
pub(crate) struct Instance {
    rounds: BTreeMap<Epoch, Round>,
    /// The quorum of ACCEPTs, once there is one.
    decided: Option<Proof>,
}

/// The proposal and the votes of an instance under one leader, that is, in one epoch.
#[derive(Debug, Default)]
struct Round {
    proposal: Option<Proposal>,
    writes: Tally,
    accepts: Tally,
    /// The digests of this replica's own WRITE and ACCEPT in this epoch.
    wrote: Option<Digest>,
    accepted: Option<Digest>,
    certificate: Option<WriteCertificate>,
}

/// The leader's proposal of one epoch.
#[derive(Debug, Clone)]
pub(crate) struct Proposal {
    pub(crate) propose: Propose,
    pub(crate) digest: Digest,
    /// The digests of the proposed requests whose bodies have not arrived yet.
    pub(crate) missing: BTreeSet<Digest>,
    /// Whether the batch passed the validity test; before that no vote is cast.
    pub(crate) valid: bool,
}

/// The effect that counting a vote had on a consensus instance.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// No threshold was reached.
    None,
    /// The same vote was counted before.
    Duplicate,
    /// The vote completed a quorum of WRITEs, so there is a certificate.
    Certified,
    /// The vote completed a quorum of ACCEPTs, so the instance is decided.
    Decided,
    /// The voter contradicts its own earlier vote.
    Double,
}

impl Instance {
    /// Records a proposal. `Err` means that another batch was proposed for the same epoch before.
    pub(crate) fn propose(&mut self, propose: Propose) -> Result<(), ()> {
        let digest = propose.digest();
        let round = self.rounds.entry(propose.epoch).or_default();
        match &round.proposal {
            Some(earlier) if earlier.digest != digest => Err(()),
            Some(_) => Ok(()),
            None => {
                round.proposal = Some(Proposal { propose, digest, missing: BTreeSet::new(), valid: false });
                Ok(())
            }
        }
    }

    pub(crate) fn count(&mut self, vote: SignedVote, view: &View) -> Progress {
        let Vote { kind, instance, epoch, digest } = vote.vote;
        let round = self.rounds.entry(epoch).or_default();
        let tally = match kind {
            VoteKind::Write => &mut round.writes,
            VoteKind::Accept => &mut round.accepts,
        };
        let counted = match kind {
            VoteKind::Write => tally.count(vote, |voters| view.is_certificate(voters)),
            VoteKind::Accept => tally.count(vote, |voters| view.is_quorum(voters)),
        };
        match counted {
            Counted::Waiting => Progress::None,
            Counted::Duplicate => Progress::Duplicate,
            Counted::Double => Progress::Double,
            Counted::Reached => {
                let votes = tally.votes_for(digest);
                match kind {
                    VoteKind::Write => {
                        round.certificate = Some(WriteCertificate::collect(instance, epoch, digest, &votes));
                        Progress::Certified
                    }
                    VoteKind::Accept => {
                        self.decided = Some(Proof::collect(instance, epoch, digest, &votes));
                        Progress::Decided
                    }
                }
            }
        }
    }

    /// Crash-only mode: certifies a proposal without votes, because its holder is trusted. Returns `false` if it was
    /// certified before.
    pub(crate) fn certify_unvoted(&mut self, instance: InstanceId, epoch: Epoch, digest: Digest) -> bool {
        let round = self.rounds.entry(epoch).or_default();
        let is_new = round.certificate.is_none();
        round.certificate.get_or_insert_with(|| WriteCertificate::collect(instance, epoch, digest, &[]));
        is_new
    }

    /// Marks the instance as decided by a proof that another replica sent, instead of one assembled from votes here.
    pub(crate) fn adopt(&mut self, proof: Proof) {
        self.decided.get_or_insert(proof);
    }

    /// Restores a certificate from the journal.
    pub(crate) fn restore_certificate(&mut self, certificate: WriteCertificate) {
        let epoch = certificate.epoch();
        self.rounds.entry(epoch).or_default().certificate = Some(certificate);
    }

    /// The WRITE certificate of the highest epoch before `epoch`, if any, even if `epoch` has a certificate too.
    pub(crate) fn highest_certificate_before(&self, epoch: Epoch) -> Option<&WriteCertificate> {
        self.rounds.range(..epoch).rev().find_map(|(_, round)| round.certificate.as_ref())
    }

    /// The requests of the batch with this digest, from a proposal of any epoch.
    pub(crate) fn batch(&self, digest: Digest) -> Option<&[Digest]> {
        let mut proposals = self.rounds.values().filter_map(|round| round.proposal.as_ref());
        proposals.find(|p| p.digest == digest).map(|p| p.propose.requests.as_slice())
    }

    /// The requests of every batch that was proposed in this instance.
    fn named(&self) -> impl Iterator<Item = Digest> {
        let proposals = self.rounds.values().filter_map(|round| round.proposal.as_ref());
        proposals.flat_map(|proposal| proposal.propose.requests.iter().copied())
    }

    /// Stores a fetched batch that a WRITE certificate or a decision of this epoch names. The batch replaces the
    /// leader's proposal for that epoch.
    pub(crate) fn learn_batch(&mut self, propose: Propose) {
        let digest = propose.digest();
        let round = self.rounds.entry(propose.epoch).or_default();
        round.proposal = Some(Proposal { propose, digest, missing: BTreeSet::new(), valid: false });
    }

    /// Drops the proposals and votes of the epochs before `epoch` on a leader change, except for epochs with a
    /// certificate or this replica's WRITE.
    pub(crate) fn leave(&mut self, epoch: Epoch) {
        self.rounds.retain(|at, round| *at >= epoch || round.wrote.is_some() || round.certificate.is_some());
    }

    pub(crate) fn proposal(&self, epoch: Epoch) -> Option<&Proposal> {
        self.rounds.get(&epoch)?.proposal.as_ref()
    }

    pub(crate) fn proposal_mut(&mut self, epoch: Epoch) -> Option<&mut Proposal> {
        self.rounds.get_mut(&epoch)?.proposal.as_mut()
    }

    /// Records this replica's WRITE in this epoch. Returns `false` if it had cast one before.
    pub(crate) fn write_once(&mut self, epoch: Epoch, digest: Digest) -> bool {
        note_once(&mut self.rounds.entry(epoch).or_default().wrote, digest)
    }

    /// Records this replica's ACCEPT in this epoch. Returns `false` if it had cast one before.
    pub(crate) fn accept_once(&mut self, epoch: Epoch, digest: Digest) -> bool {
        note_once(&mut self.rounds.entry(epoch).or_default().accepted, digest)
    }

    /// Whether this replica has voted in any epoch.
    pub(crate) fn has_voted(&self) -> bool {
        self.rounds.values().any(|round| round.wrote.is_some() || round.accepted.is_some())
    }

    /// The WRITE certificate of this epoch, if there is one.
    pub(crate) fn certificate(&self, epoch: Epoch) -> Option<&WriteCertificate> {
        self.rounds.get(&epoch)?.certificate.as_ref()
    }

    /// The proof, if the instance is decided.
    pub(crate) const fn proof(&self) -> Option<&Proof> {
        self.decided.as_ref()
    }

    /// Whether this replica cast its ACCEPT in this epoch.
    pub(crate) fn has_accepted(&self, epoch: Epoch) -> bool {
        self.rounds.get(&epoch).is_some_and(|round| round.accepted.is_some())
    }

    /// The replicas that voted for this digest in this epoch. They hold the batch's request bodies, or know a replica
    /// that does.
    pub(crate) fn voters(&self, epoch: Epoch, digest: Digest) -> Voters {
        let Some(round) = self.rounds.get(&epoch) else { return Voters::NONE };
        round.writes.voters(digest).iter().chain(round.accepts.voters(digest).iter()).collect()
    }

    /// The signed votes of this voter that were counted here.
    pub(crate) fn votes_of(&self, voter: ReplicaId) -> Vec<SignedVote> {
        let rounds = self.rounds.values();
        rounds.flat_map(|round| [round.writes.vote_of(voter), round.accepts.vote_of(voter)]).flatten().collect()
    }

    /// The journal records that restore this instance: this replica's votes, the WRITE certificates, the proposals that
    /// those refer to, and the proposals that this replica made.
    pub(crate) fn records(&self, instance: InstanceId, leads: impl Fn(Epoch) -> bool) -> Vec<Record> {
        let mut records = Vec::new();
        for (&epoch, round) in &self.rounds {
            let vote = |kind, digest| Record::Voted(Vote { kind, instance, epoch, digest });
            let is_bound = round.wrote.is_some() || round.certificate.is_some();
            let proposal = round.proposal.as_ref().filter(|_| is_bound || leads(epoch));
            records.extend(proposal.map(|proposal| Record::Proposed(proposal.propose.clone())));
            records.extend(round.wrote.map(|digest| vote(VoteKind::Write, digest)));
            records.extend(round.certificate.clone().map(Record::Certified));
            records.extend(round.accepted.map(|digest| vote(VoteKind::Accept, digest)));
        }
        records
    }

    /// The requests of every proposal that can still be decided: the proposal of this epoch, the batch `bound` that the
    /// leader change carried over, and the decided batch. Other requests from earlier regencies must be proposed again.
    pub(crate) fn proposed(&self, epoch: Epoch, bound: Option<Digest>) -> impl Iterator<Item = Digest> {
        let decided = self.decided.as_ref().map(Proof::digest);
        self.rounds
            .values()
            .filter_map(|round| round.proposal.as_ref())
            .filter(move |p| p.propose.epoch == epoch || Some(p.digest) == bound || Some(p.digest) == decided)
            .flat_map(|p| p.propose.requests.iter().copied())
    }

    /// The valid proposals of this instance for which request bodies are still missing.
    pub(crate) fn incomplete(&self) -> impl Iterator<Item = &Proposal> {
        let proposals = self.rounds.values().filter_map(|round| round.proposal.as_ref());
        proposals.filter(|p| p.valid && !p.missing.is_empty())
    }

    /// The digests of all request bodies that a valid proposal of this instance still lacks.
    pub(crate) fn missing(&self) -> BTreeSet<Digest> {
        self.incomplete().flat_map(|p| p.missing.iter().copied()).collect()
    }

    /// Records that the request body with this digest arrived. Returns whether a proposal was waiting for it.
    pub(crate) fn supply(&mut self, body: Digest) -> bool {
        let mut found = false;
        for proposal in self.rounds.values_mut().filter_map(|round| round.proposal.as_mut()) {
            found |= proposal.missing.remove(&body);
        }
        found
    }
}

fn note_once(said: &mut Option<Digest>, digest: Digest) -> bool {
    let is_first = said.is_none();
    said.get_or_insert(digest);
    is_first
}

/// The state of each undelivered consensus instance that this replica knows of.
pub(crate) type Instances = BTreeMap<InstanceId, Instance>;

/// The requests of every batch that was proposed in any of these instances.
pub(crate) fn named(instances: &Instances) -> BTreeSet<Digest> {
    instances.values().flat_map(Instance::named).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Votes of a new regency are counted before it begins. Its certificate must not hide an earlier one.
    #[test]
    fn a_certificate_of_the_regency_being_entered_hides_no_older_one() {
        let mut instance = Instance::default();
        for epoch in [1, 4] {
            let digest = Digest([epoch; 32]);
            let epoch = Epoch(epoch.into());
            instance.restore_certificate(WriteCertificate::collect(InstanceId(7), epoch, digest, &[]));
        }
        let before = |epoch| instance.highest_certificate_before(Epoch(epoch)).map(WriteCertificate::epoch);
        assert_eq!((before(5), before(4), before(1)), (Some(Epoch(4)), Some(Epoch(1)), None));
    }
}
