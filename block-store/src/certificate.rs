//! The rule for which signatures certify a block.
//!
//! The rule applies both to signatures that are collected one by one ([`frontend_client::tally`]) and to a complete set
//! from another node.
//!
//! All signatures verify over one header and one metadata value. Their signers satisfy the channel's BlockValidation
//! policy, because peers check it. The members that signed are also enough for the protocol:
//!
//! - **With Byzantine faults**, a quorum by weight. `f + 1` would do for decided blocks. But a tentative block is final
//!   only by a quorum, and a signature does not tell the two kinds apart.
//! - **With crash faults only**, one member: a block that it reports as decided is decided.
//!
//! **On type etcdraft** the configuration does not name the identity with which a consenter signs. A process that
//! collects signatures one by one knows each signer's weight from the connection that the signature came over. The
//! verifier of a complete set does not. Instead of a quorum, that verifier requires `f + 1` distinct signers, all of
//! organisations that run orderers.
//!
//! Requiring `f + 1` signers refuses no collected set, since every quorum has more members than that, whatever their
//! weights. The rule is safe, because one signer is correct and signed a block that is or will be decided: members sign
//! tentatively only on channels whose policy only a quorum satisfies ([`crate::group::policy`]).
//!
//! An organisation can pose as several signers by issuing itself certificates. That also deceives the peers of such a
//! channel, which check only the policy. A node that knows the header's hash can be deceived only about the metadata
//! value, and compares the config block named there with the one that it knows. Consenters that share an identity count
//! as one signer, so their blocks may have to be certified again after they are fetched.

mod consenter_counts;
#[cfg(test)]
mod tally_tests;
pub mod time;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use fabric_channel::{BlockVerifier, ChannelConfig, Identity, IdentityError, Reject, VerifiedSigner, allowlist};
use fabric_proto::common::{BlockHeader, Metadata, MetadataSignature};
use fabric_proto::metadata::signatures_slot;
use frontend_client::message::Push;
use frontend_client::tally::{Certified, SignatureVerifier};
use mod_smart::{FaultModel, ReplicaId, Voters};
use prost::Message as _;
use replica_host::stages::Stage;

pub use self::consenter_counts::ConsenterCounts;
use crate::consenter_history::{HistoryError, config_of, last_config};
use crate::group::OrderingGroup;
use crate::ledger::Ledger;

/// Verifies the block signatures of single members under one configuration of a channel.
#[derive(Debug)]
pub struct PushVerifier {
    group: Arc<OrderingGroup>,
    blocks: BlockVerifier,
    /// Whether the channel configuration names the identity with which each consenter signs blocks. One of consensus
    /// type etcdraft does not.
    names_signers: bool,
    /// The MSPs of the organisations that run orderers.
    orderer_msps: BTreeSet<String>,
}

/// Why no verifier for a block's signatures can be built from the ledger.
#[derive(Debug, thiserror::Error)]
pub enum VerifierError {
    /// The configuration cannot be read from the ledger.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The config block with this number names other consenters, so another group orders the blocks after it.
    #[error("config block {0} gives the channel to another ordering group")]
    Moved(u64),
}

impl PushVerifier {
    /// Creates a verifier for the blocks that `group` orders under `config`.
    #[must_use]
    pub fn new(config: &ChannelConfig, group: Arc<OrderingGroup>) -> Self {
        let names_signers = config.consenters().iter().all(|consenter| consenter.identity.is_some());
        let organizations = config.orderer_organizations().values();
        let orderer_msps = organizations.map(|organization| organization.msp_id.clone()).collect();
        Self { group, blocks: BlockVerifier::new(config), names_signers, orderer_msps }
    }

    /// Creates a verifier for block `last + 1`, from the configuration that the ledger shows to be in force there.
    /// Returns that configuration too.
    pub fn after(
        ledger: &Ledger,
        last: u64,
        group: &Arc<OrderingGroup>,
    ) -> Result<(Self, ChannelConfig), VerifierError> {
        let last_config = last_config(ledger, last)?;
        let config = config_of(ledger, last_config)?;
        if !group.is_of(&config) {
            return Err(VerifierError::Moved(last_config));
        }
        Ok((Self::new(&config, group.clone()), config))
    }

    /// Whether `members` are enough by the protocol's quorum rule, and their `signers` satisfy BlockValidation.
    fn are_enough<'a>(&self, members: Voters, signers: impl IntoIterator<Item = &'a VerifiedSigner>) -> bool {
        self.group.view().is_delivery_quorum(members) && self.satisfy_policy(signers)
    }

    /// Whether these distinct signers certify a block on an etcdraft channel, where a signer cannot be mapped to a
    /// member. They must satisfy BlockValidation, and include at least one correct orderer.
    fn are_enough_unmapped(&self, signers: &[VerifiedSigner]) -> bool {
        let view = self.group.view();
        let orderers = signers.iter().filter(|signer| self.orderer_msps.contains(signer.identity().msp_id()));
        // The view's quorum tests take replica ids, but only the number of signers counts here, so use the first ids.
        let counted = view.replicas().zip(orderers).map(|(replica_id, _)| replica_id).collect();
        let is_one_correct = match view.fault_model() {
            FaultModel::Byzantine => view.is_any_correct(counted),
            FaultModel::Crash => view.is_delivery_quorum(counted),
        };
        is_one_correct && self.satisfy_policy(signers)
    }

    /// The identities of those signers that are valid under an orderer organisation's MSP, one for each public key.
    /// Validity is checked because anybody can claim an MSP id. Keys are deduplicated because two organisations may
    /// share a certificate authority.
    fn accepted_orderers<'a>(&self, signers: &'a [VerifiedSigner]) -> Vec<&'a Identity> {
        let (identities, mut keys) = (signers.iter().map(VerifiedSigner::identity), BTreeSet::new());
        identities
            .filter(|identity| self.orderer_msps.contains(identity.msp_id()) && identity.validity().is_ok())
            .filter(|identity| keys.insert(identity.certificate().spki_der()))
            .collect()
    }

    fn satisfy_policy<'a>(&self, signers: impl IntoIterator<Item = &'a VerifiedSigner>) -> bool {
        let signers: Vec<VerifiedSigner> = signers.into_iter().cloned().collect();
        self.blocks.policy().is_satisfied(&signers)
    }

    /// Whether a signature was rejected only because this configuration does not know its signer. That is no
    /// misbehaviour: a correct node signs old blocks with its present X.509 certificate.
    fn lacks_signer(&self, reject: &Reject, may_have_signed: impl Fn(u32) -> bool) -> bool {
        match reject {
            Reject::Identity(IdentityError::Chain(_) | IdentityError::UnknownMsp(_)) => !self.names_signers,
            Reject::UnknownConsenter(id) => may_have_signed(*id),
            _ => false,
        }
    }

    fn member(&self, signer: &VerifiedSigner) -> Option<ReplicaId> {
        self.group.replica_of(self.blocks.signer_of(signer)?)
    }
}

/// A verified block signature.
#[derive(Clone, Debug, PartialEq)]
pub struct Signed {
    signer: VerifiedSigner,
    signature: MetadataSignature,
}

/// Encodes the collected signatures of a certified block for its metadata slot 0, SIGNATURES.
#[must_use]
pub fn slot0(certified: &Certified<Signed>) -> Bytes {
    let signatures = certified.signatures.iter().map(|signed| signed.signature.clone()).collect();
    signatures_slot(certified.value.clone(), signatures)
}

impl SignatureVerifier for PushVerifier {
    type Signed = Signed;

    fn verify(&self, replica: ReplicaId, header_der: &[u8], push: &Push) -> Result<Signed, String> {
        let signature = MetadataSignature::decode(push.signature.clone()).map_err(|error| error.to_string())?;
        let verifying = || self.blocks.verify_signature(header_der, &push.metadata_value, &signature);
        let signer = Stage::VerifyBlock.within(verifying).map_err(|reject| reject.to_string())?;
        if self.names_signers && self.member(&signer) != Some(replica) {
            return Err("it is another node's signature".to_owned());
        }
        // Refuse a signer whose X.509 certificate peers are known to reject. A faulty node could otherwise get a
        // signature that peers do not count into the block's signature set.
        allowlist::check_known_refusals(signer.identity().certificate()).map_err(|flaw| flaw.to_string())?;
        Ok(Signed { signer, signature })
    }

    fn is_of_unknown_signer(&self, replica: ReplicaId, push: &Push) -> bool {
        let Ok(signature) = MetadataSignature::decode(push.signature.clone()) else { return false };
        let is_sender = |id| self.group.consenter(replica).is_some_and(|it| it.id == id);
        self.blocks.verify_signature(&[], &[], &signature).is_err_and(|reject| self.lacks_signer(&reject, is_sender))
    }

    fn certifies<'a>(&self, replicas: Voters, signed: impl Iterator<Item = &'a Signed>) -> bool {
        self.are_enough(replicas, signed.map(|signed| &signed.signer))
    }
}

/// Verifies complete sets of signatures from other nodes under one configuration.
#[derive(Debug)]
pub struct CertificateVerifier(PushVerifier);

/// The result of verifying a set of signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The signatures certify the block.
    Certified,
    /// Too few of the signatures are valid for a certificate: the sending node had not certified the block either.
    TooFew,
    /// A signature is invalid or repeated. No correct node sends such a set.
    Wrong(String),
}

impl CertificateVerifier {
    /// Creates a verifier for the blocks that `group` orders under `config`.
    #[must_use]
    pub fn new(config: &ChannelConfig, group: Arc<OrderingGroup>) -> Self {
        Self(PushVerifier::new(config, group))
    }

    /// Whether these signatures certify a block that no consensus has decided, such as a recovery block. Such a block
    /// needs the signatures of a quorum, under every fault model and policy. Signers that cannot be mapped to members
    /// count with the lowest weights.
    #[must_use]
    pub fn is_of_quorum(&self, header: &BlockHeader, slot0: &Metadata) -> bool {
        let Self(verifier) = self;
        let (view, signers) = (verifier.group.view(), self.signers(header, slot0));
        let members = if verifier.names_signers {
            signers.iter().filter_map(|signer| verifier.member(signer)).collect()
        } else {
            let mut lightest: Vec<ReplicaId> = view.replicas().collect();
            lightest.sort_by_key(|replica| view.weight(*replica));
            lightest.into_iter().zip(verifier.accepted_orderers(&signers)).map(|(replica_id, _)| replica_id).collect()
        };
        view.is_quorum(members) && self.verify(header, slot0) == Verdict::Certified
    }

    /// Whether these signatures certify a block for which they are the only evidence. On an etcdraft channel with
    /// several orderer organisations, each counts for no more signers than it runs consenters, so that it cannot pose
    /// as a quorum by issuing identities.
    #[must_use]
    pub fn certifies_alone(&self, header: &BlockHeader, slot0: &Metadata, counts: &ConsenterCounts) -> bool {
        let Self(verifier) = self;
        if self.verify(header, slot0) != Verdict::Certified {
            return false;
        }
        if verifier.names_signers {
            return true;
        }
        let (view, signers) = (verifier.group.view(), self.signers(header, slot0));
        let orderers = verifier.accepted_orderers(&signers);
        let counted = match verifier.orderer_msps.len() {
            1 => orderers.len(),
            _ => counts.consenters_counted(orderers.iter().map(|identity| identity.msp_id())),
        };
        view.is_believable(view.replicas().take(counted).collect())
    }

    /// The signers of those signatures in `slot0` that verify.
    fn signers(&self, header: &BlockHeader, slot0: &Metadata) -> Vec<VerifiedSigner> {
        let der = header.der();
        slot0.signatures.iter().filter_map(|it| self.0.blocks.verify_signature(&der, &slot0.value, it).ok()).collect()
    }

    /// Creates a verifier for block `last + 1`, from the configuration that the ledger shows to be in force there.
    pub fn after(ledger: &Ledger, last: u64, group: &Arc<OrderingGroup>) -> Result<Self, VerifierError> {
        PushVerifier::after(ledger, last, group).map(|(verifier, _)| Self(verifier))
    }

    /// Verifies `slot0`, the content of a block's SIGNATURES metadata slot, against the block's header.
    #[must_use]
    pub fn verify(&self, header: &BlockHeader, slot0: &Metadata) -> Verdict {
        let Self(verifier) = self;
        let members = verifier.group.view().n();
        if slot0.signatures.len() > members {
            return Verdict::Wrong(format!("{} signatures of {members} nodes", slot0.signatures.len()));
        }
        let (der, mut signers) = (header.der(), Vec::new());
        let is_member = |id| verifier.group.consenters().iter().any(|it| it.id == id);
        for signature in &slot0.signatures {
            match verifier.blocks.verify_signature(&der, &slot0.value, signature) {
                Ok(signer) if !signers.contains(&signer) => signers.push(signer),
                Ok(_) if verifier.names_signers => return Verdict::Wrong("one signer signed twice".to_owned()),
                Ok(_) => {}
                // Tolerate a lone signature of an unknown signer. A node that has not certified the block sends only
                // its own signature, perhaps made with a newer identity than this configuration knows.
                Err(reject) if slot0.signatures.len() == 1 && verifier.lacks_signer(&reject, is_member) => {}
                Err(reject) => return Verdict::Wrong(reject.to_string()),
            }
        }
        let is_certified = if verifier.names_signers {
            verifier.are_enough(signers.iter().filter_map(|signer| verifier.member(signer)).collect(), &signers)
        } else {
            verifier.are_enough_unmapped(&signers)
        };
        if is_certified { Verdict::Certified } else { Verdict::TooFew }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use bytes::Bytes;
    use fabric_proto::common::Block;
    use fabric_proto::metadata::parse_signatures_slot;

    use super::*;
    use crate::group::ordering_group;

    /// A block of a chain that Fabric's own orderers signed.
    fn real(number: u64) -> Block {
        let path = format!("{}/../frontend-shim/tests/data/chain/{number}.block", env!("CARGO_MANIFEST_DIR"));
        Block::decode(Bytes::from(std::fs::read(path).unwrap())).unwrap()
    }

    #[test]
    fn where_signers_are_not_named_only_those_of_organisations_that_run_orderers_count() {
        let config = ChannelConfig::from_block(&real(0)).unwrap();
        let mut verifier = PushVerifier::new(&config, Arc::new(ordering_group(&config).unwrap()));
        let block = real(2);
        let slot0 = parse_signatures_slot(block.metadata.as_ref().unwrap()).unwrap();
        let der = block.header.unwrap().der();
        let verify = |signature| verifier.blocks.verify_signature(&der, &slot0.value, signature).unwrap();
        let signers: Vec<_> = slot0.signatures.iter().map(verify).collect();
        assert!(verifier.are_enough_unmapped(&signers));
        verifier.orderer_msps = BTreeSet::from(["Org1MSP".to_owned()]);
        assert!(signers.iter().all(|signer| signer.identity().msp_id() != "Org1MSP"));
        assert!(verifier.satisfy_policy(&signers) && !verifier.are_enough_unmapped(&signers));
    }
}
