//! The messages of the synchronization phase: STOPDATA, and the SYNC that a quorum of them forms (thesis, algorithm 3).
//!
//! A STOPDATA is signed and names the regency that its sender enters, so it cannot be replayed in another one. A SYNC
//! is transferable: it proves that its regency began and which batches the new leader must propose again, so a replica
//! may skip any number of regencies to join it. The leader adds no signature of its own, because only it receives the
//! STOPDATA messages.

use crate::certificate::{Proof, WriteCertificate};
use crate::checkpoint::StableCheckpoint;
use crate::codec;
use crate::id::{GroupId, InstanceId, Regency, ReplicaId};
use crate::limits::INSTANCES_OPEN_MAX;
use crate::quorum::{View, Voters};
use crate::seal::{Domain, Keyring, Reject, Signature, Signer};

/// Verifiable evidence that an instance was delivered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Evidence {
    /// Nothing was delivered yet, which needs no evidence.
    #[default]
    Start,
    /// The proof of the decision.
    Decision(Proof),
    /// A quorum signed the state after the instance.
    Checkpoint(StableCheckpoint),
}

impl Evidence {
    /// The last delivered instance.
    #[must_use]
    pub const fn instance(&self) -> InstanceId {
        match self {
            Self::Start => InstanceId(0),
            Self::Decision(proof) => proof.instance(),
            Self::Checkpoint(checkpoint) => checkpoint.instance(),
        }
    }

    /// Verifies the signatures and the quorum.
    ///
    /// # Errors
    /// A signature or the quorum is missing, or instance 0 claims to have been decided.
    pub fn verify(&self, view: &View, keyring: &dyn Keyring) -> Result<(), Reject> {
        match self {
            Self::Start => Ok(()),
            _ if self.instance().0 == 0 => Err(Reject::Certificate),
            Self::Decision(proof) => proof.verify(view, keyring),
            Self::Checkpoint(checkpoint) => checkpoint.verify(view, keyring),
        }
    }
}

/// A STOPDATA's evidence about an instance before or after its sender's last delivered one. An instance without
/// evidence has no claim. The lack of evidence is not encoded as a certificate of epoch 0, because 0 is a valid epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The WRITE certificate of the highest epoch that the replica holds for the instance.
    Written(WriteCertificate),
    /// The proof of a decision.
    Decided(Proof),
}

impl Claim {
    #[must_use]
    pub const fn instance(&self) -> InstanceId {
        match self {
            Self::Written(certificate) => certificate.instance(),
            Self::Decided(proof) => proof.instance(),
        }
    }

    /// Whether the claim is admissible in a STOPDATA for this regency. A certificate must be from an earlier regency. A
    /// decision is valid in any epoch, and others may have decided before this replica entered.
    fn is_before(&self, regency: Regency) -> bool {
        match self {
            Self::Written(certificate) => certificate.epoch() < regency.into(),
            Self::Decided(_) => true,
        }
    }
}

/// STOPDATA: its sender's state when it entered a regency (PBFT: view-change).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StopData {
    /// The regency being entered.
    pub regency: Regency,
    /// The evidence for the last delivered instance. While too few decisions have followed a state transfer or the
    /// start of the group, this is the evidence for that transferred or initial state instead.
    pub delivered: Evidence,
    /// The proofs of the earlier deliveries that may have been open together with the last one, and the evidence about
    /// the open instances after it. At most one claim for each instance, in order.
    pub claims: Vec<Claim>,
}

/// A STOPDATA signed with the sender's vote key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedStopData {
    pub data: StopData,
    pub sender: ReplicaId,
    pub signature: Signature,
}

impl StopData {
    /// The last instance that this STOPDATA proves to be decided together with all earlier instances.
    pub(crate) fn delivered_through(&self) -> InstanceId {
        self.claims.iter().fold(self.delivered.instance(), |through, claim| match claim {
            Claim::Decided(proof) if proof.instance() == through.next() => proof.instance(),
            _ => through,
        })
    }

    /// Whether the proof of the last delivery comes with the proofs of the earlier instances that may have been open
    /// together with it. One proof says nothing about those instances, and another replica's certificate must not
    /// override their decisions. With a `window` of one there are no such instances, and replicas of release 0.1.0
    /// accept no claim about earlier ones.
    #[must_use]
    pub fn is_grounded(&self, window: u64) -> bool {
        if window == 1 {
            let last = self.delivered.instance();
            let open = last.next()..=InstanceId(last.0.saturating_add(INSTANCES_OPEN_MAX as u64));
            return self.claims.iter().all(|claim| open.contains(&claim.instance()));
        }
        let Evidence::Decision(last) = &self.delivered else { return true };
        let last = last.instance().0;
        let first = (last + 1).saturating_sub(window).max(1);
        let proven =
            self.claims.iter().filter(|claim| matches!(claim, Claim::Decided(_))).map(|claim| claim.instance().0);
        proven.filter(|instance| (first..last).contains(instance)).count() as u64 == last - first
    }

    #[must_use]
    pub fn sign(self, group: GroupId, sender: ReplicaId, signer: &dyn Signer) -> SignedStopData {
        let signature = signer.sign(&self.preimage(group));
        SignedStopData { data: self, sender, signature }
    }

    fn preimage(&self, group: GroupId) -> Vec<u8> {
        Domain::StopData.preimage(group, &[&codec::encode(self, 512)])
    }

    /// Verifies that epochs are below the regency, that instances are in order and no further from the last delivery
    /// than the largest number of open instances allows, that claims up to that delivery are proofs, and that all
    /// signatures are valid.
    fn verify(&self, view: &View, keyring: &dyn Keyring) -> Result<(), Reject> {
        self.delivered.verify(view, keyring)?;
        let last = self.delivered.instance();
        let mut above = InstanceId(last.0.saturating_sub(INSTANCES_OPEN_MAX as u64));
        let end = last.0.saturating_add(2 * INSTANCES_OPEN_MAX as u64);
        for claim in &self.claims {
            let is_behind = claim.instance() <= last;
            let is_beside = matches!((&self.delivered, claim), (Evidence::Decision(_), Claim::Decided(_)));
            let is_place = claim.instance() > above && claim.instance() != last && claim.instance().0 <= end;
            if !is_place || is_behind && !is_beside || !claim.is_before(self.regency) {
                return Err(Reject::Certificate);
            }
            above = claim.instance();
            match claim {
                Claim::Written(certificate) => certificate.verify(view, keyring)?,
                Claim::Decided(proof) => proof.verify(view, keyring)?,
            }
        }
        Ok(())
    }
}

impl SignedStopData {
    /// Verifies the sender's signature, and every proof and certificate in the STOPDATA.
    ///
    /// # Errors
    /// The sender is no member or did not sign this, or a claim is invalid.
    pub fn verify(&self, view: &View, keyring: &dyn Keyring) -> Result<(), Reject> {
        if !view.has(self.sender) || self.data.regency.0 == 0 {
            return Err(Reject::Sender);
        }
        if !keyring.verify_replica(self.sender, &self.data.preimage(view.group()), &self.signature) {
            return Err(Reject::Signature);
        }
        self.data.verify(view, keyring)
    }
}

/// SYNC: the STOPDATA of a quorum, all of one regency. Proves that the regency began (PBFT: new-view).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sync {
    /// The regency that begins.
    pub regency: Regency,
    /// The STOPDATA messages, in the order of the view.
    pub collects: Vec<SignedStopData>,
}

impl Sync {
    /// Whether every STOPDATA proves, with its last delivery, the instances that may have been open together with that
    /// one: see [`StopData::is_grounded`].
    #[must_use]
    pub fn is_grounded(&self, window: u64) -> bool {
        self.collects.iter().all(|collect| collect.data.is_grounded(window))
    }

    /// Verifies every STOPDATA, that all of them are for this SYNC's regency, and that their senders form a quorum.
    pub fn verify(&self, view: &View, keyring: &dyn Keyring) -> Result<(), Reject> {
        let mut heard = Voters::NONE;
        for collect in &self.collects {
            if collect.data.regency != self.regency || !heard.insert(collect.sender) {
                return Err(Reject::Certificate);
            }
            collect.verify(view, keyring)?;
        }
        if view.is_quorum(heard) { Ok(()) } else { Err(Reject::Certificate) }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::certificate::{Vote, VoteKind};
    use crate::id::{Client, Digest, Epoch};
    use crate::selection::Binding;

    /// A fake signature: the last bytes of the message and the signer's id. These tests forge none.
    struct Name(ReplicaId);
    struct Names;

    impl Signer for Name {
        fn sign(&self, message: &[u8]) -> Signature {
            let mut signature = [0; 64];
            let tail = &message[message.len().saturating_sub(62)..];
            signature[..tail.len()].copy_from_slice(tail);
            signature[62..].copy_from_slice(&self.0.0.to_be_bytes());
            Signature(signature)
        }
    }

    impl Keyring for Names {
        fn verify_replica(&self, replica: ReplicaId, message: &[u8], signature: &Signature) -> bool {
            Name(replica).sign(message) == *signature
        }

        fn verify_client(&self, _: Client, _: &[u8], _: &Signature) -> bool {
            false
        }
    }

    const GROUP: GroupId = GroupId([3; 32]);
    const DIGEST: Digest = Digest([5; 32]);

    fn votes_of(kind: VoteKind, epoch: Epoch) -> Vec<crate::certificate::SignedVote> {
        let vote = Vote { kind, instance: InstanceId(1), epoch, digest: DIGEST };
        [0, 1, 2].map(ReplicaId).map(|voter| vote.sign(GROUP, voter, &Name(voter))).to_vec()
    }

    fn collect(sender: u16, regency: u64, claims: Vec<Claim>) -> SignedStopData {
        let data = StopData { regency: Regency(regency), delivered: Evidence::Start, claims };
        data.sign(GROUP, ReplicaId(sender), &Name(ReplicaId(sender)))
    }

    fn written(epoch: u64) -> Claim {
        let votes = votes_of(VoteKind::Write, Epoch(epoch));
        Claim::Written(WriteCertificate::collect(InstanceId(1), Epoch(epoch), DIGEST, &votes))
    }

    fn decided(epoch: u64) -> Claim {
        let votes = votes_of(VoteKind::Accept, Epoch(epoch));
        Claim::Decided(Proof::collect(InstanceId(1), Epoch(epoch), DIGEST, &votes))
    }

    /// Published hole 6: a certificate that binds in crash-only mode is invalid in a Byzantine view.
    #[test]
    fn a_certificate_without_a_quorum_of_votes_binds_only_where_replicas_only_crash() {
        let certificate = |votes: usize| {
            let votes = &votes_of(VoteKind::Write, Epoch(1))[..votes];
            Claim::Written(WriteCertificate::collect(InstanceId(1), Epoch(1), DIGEST, votes))
        };
        let proof = |votes: usize| {
            let votes = &votes_of(VoteKind::Accept, Epoch(1))[..votes];
            Claim::Decided(Proof::collect(InstanceId(1), Epoch(1), DIGEST, votes))
        };
        let (flat, crash_only) = (View::flat(GROUP, 4).unwrap(), View::crash_only(GROUP, 4).unwrap());
        let verify = |claim, view| collect(0, 2, vec![claim]).verify(view, &Names);
        for votes in 0..3 {
            assert_eq!(verify(certificate(votes), &flat), Err(Reject::Certificate), "{votes} votes");
            assert_eq!(verify(certificate(votes), &crash_only), Ok(()), "{votes} votes");
            assert_eq!(verify(proof(votes), &flat), Err(Reject::Certificate), "{votes} votes");
            assert_eq!(verify(proof(votes), &crash_only), Err(Reject::Certificate), "{votes} votes");
        }
        assert_eq!(verify(certificate(3), &flat), Ok(()));
    }

    /// Published hole 5. Also, a replica that enters a regency late may already know a decision of that regency, and
    /// its STOPDATA must be accepted.
    #[test]
    fn a_certificate_of_the_regency_being_entered_is_refused_and_a_decision_of_it_is_not() {
        let view = View::flat(GROUP, 4).unwrap();
        let verify = |claim| collect(0, 2, vec![claim]).verify(&view, &Names);
        assert_eq!(verify(written(1)), Ok(()));
        assert_eq!(verify(written(2)), Err(Reject::Certificate));
        assert_eq!(verify(written(3)), Err(Reject::Certificate));
        assert_eq!(verify(decided(2)), Ok(()));
    }

    /// The proof of an instance proves nothing about the other instances in its window.
    #[test]
    fn a_last_delivery_counts_only_with_the_proofs_of_what_was_open_beside_it() {
        let proof = |instance| {
            let vote = Vote { kind: VoteKind::Accept, instance: InstanceId(instance), epoch: Epoch(1), digest: DIGEST };
            let votes = [0, 1, 2].map(ReplicaId).map(|voter| vote.sign(GROUP, voter, &Name(voter)));
            Proof::collect(InstanceId(instance), Epoch(1), DIGEST, &votes)
        };
        let view = View::flat(GROUP, 4).unwrap();
        let after = |last, beside: &[u64]| {
            let claims = beside.iter().map(|instance| Claim::Decided(proof(*instance))).collect();
            StopData { regency: Regency(2), delivered: Evidence::Decision(proof(last)), claims }
        };
        assert!(after(9, &[]).is_grounded(1));
        assert!(!after(9, &[]).is_grounded(2) && after(9, &[8]).is_grounded(2));
        assert!(!after(9, &[6, 8]).is_grounded(4) && after(9, &[6, 7, 8]).is_grounded(4));
        assert!(after(2, &[1]).is_grounded(4), "nothing comes before the first");
        assert!(!after(9, &[8, 10, 11]).is_grounded(4), "what follows stands for nothing before");
        let verify = |data: StopData| data.sign(GROUP, ReplicaId(0), &Name(ReplicaId(0))).verify(&view, &Names);
        assert_eq!(verify(after(9, &[7, 8, 10])), Ok(()));
        assert_eq!(verify(after(9, &[8, 7])), Err(Reject::Certificate), "in order");
        assert_eq!(verify(after(9, &[9])), Err(Reject::Certificate), "each once");
        let mut written = after(1, &[]);
        written.delivered = Evidence::Decision(proof(3));
        written.claims = vec![self::written(1)];
        assert_eq!(verify(written), Err(Reject::Certificate), "a certificate says nothing of what was delivered");
    }

    /// An instance that is proven delivered without its own proof is not free, and no older certificate binds it.
    #[test]
    fn up_to_the_base_only_a_proof_binds() {
        let view_of = |delivered, claims| {
            let data = StopData { regency: Regency(9), delivered, claims };
            data.sign(GROUP, ReplicaId(0), &Name(ReplicaId(0)))
        };
        let vote = Vote { kind: VoteKind::Accept, instance: InstanceId(3), epoch: Epoch(1), digest: DIGEST };
        let votes = [0, 1, 2].map(ReplicaId).map(|voter| vote.sign(GROUP, voter, &Name(voter)));
        let ahead = view_of(Evidence::Decision(Proof::collect(InstanceId(3), Epoch(1), DIGEST, &votes)), vec![]);
        let behind = view_of(Evidence::Start, vec![written(5)]);
        let collects = [ahead, behind];
        assert_eq!(crate::selection::base(&collects), InstanceId(3));
        assert_eq!(crate::selection::binding(InstanceId(1), &collects), Binding::Unbound);
        assert_matches!(crate::selection::binding(InstanceId(1), &collects[1..]), Binding::Written(_));
    }

    /// Published hole 4.
    #[test]
    fn a_claim_whose_certificate_holds_one_wrong_signature_is_refused() {
        let view = View::flat(GROUP, 4).unwrap();
        let mut votes = votes_of(VoteKind::Write, Epoch(1));
        votes[1].signature = votes[0].signature;
        let claim = Claim::Written(WriteCertificate::collect(InstanceId(1), Epoch(1), DIGEST, &votes));
        assert_eq!(collect(0, 2, vec![claim]).verify(&view, &Names), Err(Reject::Signature));
    }

    /// The replicas that voted for a later certificate knew of the earlier ones.
    #[test]
    fn of_several_certificates_the_one_of_the_highest_epoch_binds_and_a_decision_before_all() {
        let of = |claims: [Claim; 3]| {
            let collects: Vec<SignedStopData> =
                (0..).zip(claims).map(|(sender, claim)| collect(sender, 9, vec![claim])).collect();
            match crate::selection::binding(InstanceId(1), &collects) {
                Binding::Written(certificate) => (certificate.epoch().0, false),
                Binding::Decided(proof) => (proof.epoch().0, true),
                Binding::Unbound => unreachable!("three claims bind"),
            }
        };
        assert_eq!(of([written(2), written(5), written(3)]), (5, false));
        assert_eq!(of([written(5), written(0), written(0)]), (5, false));
        assert_eq!(of([written(5), decided(2), written(3)]), (2, true));
    }

    /// Published holes 2 and 3.
    #[test]
    fn a_sync_is_distinct_replicas_that_entered_this_regency() {
        let view = View::flat(GROUP, 4).unwrap();
        let verify = |collects| Sync { regency: Regency(2), collects }.verify(&view, &Names);
        let right = || vec![collect(0, 2, vec![]), collect(1, 2, vec![written(0)]), collect(2, 2, vec![])];
        assert_eq!(verify(right()), Ok(()));
        let mut repeated = right();
        repeated[2] = repeated[0].clone();
        assert_eq!(verify(repeated), Err(Reject::Certificate));
        let mut old = right();
        old[1] = collect(1, 1, vec![]);
        assert_eq!(verify(old), Err(Reject::Certificate));
        assert_eq!(verify(right()[..2].to_vec()), Err(Reject::Certificate));
        let mut relabelled = right();
        relabelled[1].data.claims.clear();
        assert_eq!(verify(relabelled), Err(Reject::Signature));
    }
}
