//! Counts the signatures under one block number until a header has enough to be *certified*.
//!
//! A *push*, one node's signed copy of the block, counts for its header and metadata value together, once per node, and
//! only after its signature has been verified: peers will verify it too. The [`SignatureVerifier`] decides which
//! signatures certify a header. Tentative pushes count only within their regency ([`crate::finality`]). Nothing is
//! verified twice, and nothing after the certificate is complete. A node may sign a decided header anew, since its
//! first X.509 certificate may not have counted.
//!
//! The simulator's frontends use this module too, with cheaper signatures.

use std::collections::BTreeMap;

use bytes::Bytes;
use fabric_proto::block::{header_der, header_hash};
use mod_smart::{ReplicaId, Voters};

use crate::finality::{Finality, Support};
use crate::message::Push;
use crate::misbehaviour::Misbehaviour;

/// Verifies block signatures and decides when they are enough.
pub trait SignatureVerifier {
    /// A verified signature.
    type Signed: Clone;

    /// Verifies the signature of a pushed block. `header_der` is the DER encoding of the block's header.
    ///
    /// # Errors
    /// The signature is invalid, or another node's.
    fn verify(&self, replica: ReplicaId, header_der: &[u8], push: &Push) -> Result<Self::Signed, String>;

    /// Whether the signature failed only because the block's configuration does not know its signer. A correct node
    /// signs old blocks with a renewed certificate, whose authority may have joined the channel later.
    fn is_of_unknown_signer(&self, _replica: ReplicaId, _push: &Push) -> bool {
        false
    }

    /// Whether these nodes' signatures are enough to make the block final and valid for peers.
    fn certifies<'a>(&self, replicas: Voters, signed: impl Iterator<Item = &'a Self::Signed>) -> bool
    where
        Self::Signed: 'a;
}

/// Collects the nodes' signatures for one block number, until one header has enough.
#[derive(Debug)]
pub struct Tally<S> {
    number: u64,
    previous_hash: [u8; 32],
    /// The copies of the block from each node that were examined, without bodies. Bounded, because a node may send the
    /// block again under each new leader.
    examined: BTreeMap<ReplicaId, Vec<Push>>,
    candidates: Vec<Candidate<S>>,
}

/// A header with at least one valid signature.
#[derive(Debug)]
struct Candidate<S> {
    data_hash: [u8; 32],
    value: Bytes,
    support: Support,
    /// One signature of each signer.
    signatures: BTreeMap<ReplicaId, S>,
}

/// A header with enough signatures.
#[derive(Clone, Debug, PartialEq)]
pub struct Certified<S> {
    /// The header hash of the previous block.
    pub previous_hash: [u8; 32],
    /// The hash of the block's data.
    pub data_hash: [u8; 32],
    /// `Metadata.value` of the signatures slot.
    pub value: Bytes,
    /// The signatures, in replica order.
    pub signatures: Vec<S>,
    /// The replicas that made the signatures.
    pub voters: Voters,
}

impl<S> Certified<S> {
    /// The hash of the header, as block `number`.
    #[must_use]
    pub fn header_hash(&self, number: u64) -> [u8; 32] {
        header_hash(number, &self.previous_hash, &self.data_hash)
    }
}

impl<S: Clone> Tally<S> {
    /// An empty tally for block `number`, which follows the header with this hash.
    #[must_use]
    pub const fn new(number: u64, previous_hash: [u8; 32]) -> Self {
        Self { number, previous_hash, examined: BTreeMap::new(), candidates: Vec::new() }
    }

    /// Examines the nodes' signed copies of the block until one header has enough signatures. Passes misbehaviour to
    /// `report`.
    pub fn count<'a>(
        &mut self,
        pushes: impl IntoIterator<Item = (ReplicaId, &'a Push)>,
        verifier: &impl SignatureVerifier<Signed = S>,
        mut report: impl FnMut(ReplicaId, Misbehaviour, &str),
    ) -> Option<Certified<S>> {
        for (replica, push) in pushes {
            if let Err((misbehaviour, what)) = self.examine(replica, push, verifier) {
                report(replica, misbehaviour, &what);
            }
            if let Some(certified) = self.certified(verifier) {
                for dissenter in self.dissenters(&certified).iter() {
                    report(dissenter, Misbehaviour::WrongHeader, "it is not the certified one");
                }
                return Some(certified);
            }
        }
        None
    }

    /// Verifies and counts a node's signed copy of the block: once for each regency in which it is tentative, and once
    /// as decided. A decided header is examined again if it has a new signature, a few times at most.
    ///
    /// # Errors
    /// The node has misbehaved.
    pub fn examine(
        &mut self,
        replica: ReplicaId,
        push: &Push,
        verifier: &impl SignatureVerifier<Signed = S>,
    ) -> Result<(), (Misbehaviour, String)> {
        let examined = self.examined.entry(replica).or_default();
        let earlier = || examined.iter().filter(|it| it.finality == push.finality);
        let is_due = match push.finality {
            Finality::Decided => {
                earlier().count() < SIGNATURES_MAX
                    && earlier().all(|it| it.has_header_of(push) && it.signature != push.signature)
            }
            Finality::Tentative(_) => examined.len() < REGENCIES_MAX && earlier().next().is_none(),
        };
        if !is_due {
            return Ok(());
        }
        let is_signed_anew = examined.iter().all(|it| it.signature != push.signature);
        examined.push(Push { body: None, ..push.clone() });
        if push.previous_hash != self.previous_hash {
            return match push.finality {
                Finality::Decided => {
                    Err((Misbehaviour::WrongHeader, "it does not follow the block before it".to_owned()))
                }
                // A tentative block may follow a tentative one that was rolled back, so this is no misbehaviour.
                Finality::Tentative(_) => Ok(()),
            };
        }
        let verify = || {
            let header = header_der(self.number, &push.previous_hash, &push.data_hash);
            match verifier.verify(replica, &header, push) {
                Err(_) if verifier.is_of_unknown_signer(replica, push) => Ok(None),
                verified => verified.map(Some).map_err(|what| (Misbehaviour::WrongSignature, what)),
            }
        };
        // If the node has signed this header already, count what it now reports (decided, or tentative in a later
        // regency) with either signature.
        let signed = self.candidates.iter_mut().find(|candidate| candidate.says(&push.data_hash, &push.metadata_value));
        if let Some(candidate) = signed.filter(|candidate| candidate.signatures.contains_key(&replica)) {
            candidate.support.add(replica, push.finality);
            if is_signed_anew {
                candidate.signatures.extend(verify()?.map(|signed| (replica, signed)));
            }
            return Ok(());
        }
        let Some(signed) = verify()? else { return Ok(()) };
        let candidate = self.candidate(push);
        candidate.support.add(replica, push.finality);
        candidate.signatures.insert(replica, signed);
        Ok(())
    }

    /// The header that has enough signatures, with those signatures. `None` if there is none yet.
    pub fn certified(&self, verifier: &impl SignatureVerifier<Signed = S>) -> Option<Certified<S>> {
        let (candidate, voters) =
            self.candidates.iter().find_map(|candidate| Some((candidate, candidate.final_by(verifier)?)))?;
        let signatures = candidate.signatures.iter().filter(|(replica, _)| voters.contains(**replica));
        Some(Certified {
            previous_hash: self.previous_hash,
            data_hash: candidate.data_hash,
            value: candidate.value.clone(),
            signatures: signatures.map(|(_, signed)| signed.clone()).collect(),
            voters,
        })
    }

    /// The nodes that report as decided a header other than the one with enough signatures.
    #[must_use]
    pub fn dissenters(&self, certified: &Certified<S>) -> Voters {
        let others = self.candidates.iter().filter(|candidate| !candidate.says(&certified.data_hash, &certified.value));
        others.flat_map(|candidate| candidate.support.decided().iter()).collect()
    }

    /// How many different headers have a valid signature.
    #[must_use]
    pub const fn headers(&self) -> usize {
        self.candidates.len()
    }

    fn candidate(&mut self, push: &Push) -> &mut Candidate<S> {
        let known = self.candidates.iter().position(|candidate| candidate.says(&push.data_hash, &push.metadata_value));
        let at = known.unwrap_or_else(|| {
            self.candidates.push(Candidate {
                data_hash: push.data_hash,
                value: push.metadata_value.clone(),
                support: Support::default(),
                signatures: BTreeMap::new(),
            });
            self.candidates.len() - 1
        });
        &mut self.candidates[at]
    }
}

impl<S> Candidate<S> {
    fn says(&self, data_hash: &[u8; 32], value: &Bytes) -> bool {
        self.data_hash == *data_hash && self.value == *value
    }

    /// The signers that make this header final, if any: their signatures count together and certify it.
    fn final_by(&self, verifier: &impl SignatureVerifier<Signed = S>) -> Option<Voters> {
        let is_final = |voters: &Voters| {
            let signed = self.signatures.iter().filter(|(replica, _)| voters.contains(**replica));
            verifier.certifies(*voters, signed.map(|(_, signed)| signed))
        };
        self.support.together().find(is_final)
    }
}

/// For how many regencies (leaders' terms) one node's tentative signatures of one block are examined. A block is
/// decided long before, unless the node is faulty.
const REGENCIES_MAX: usize = 8;

/// The most signatures of one node that are examined for a decided block.
const SIGNATURES_MAX: usize = 8;
