//! Counts what nodes have signed under one block number, until one header is certified.
//!
//! A push counts for its header and metadata value together, once per node, and only after its signature has been
//! verified: peers will verify it too. How many certify a header is said in the [`SignatureVerifier`]. What nodes say before a
//! block is decided counts in their regency only ([`crate::finality`]). Nothing is verified twice, and nothing after the
//! certificate is complete.
//!
//! The simulator's frontends count with it, too, over signatures that are quicker to make.

use std::collections::BTreeMap;

use bytes::Bytes;
use fabric_proto::block::{header_der, header_hash};
use mod_smart::{ReplicaId, Voters};

use crate::finality::{Finality, Support};
use crate::message::Push;
use crate::misbehaviour::Misbehaviour;

/// Says which signatures are good, and which of them together are enough.
pub trait SignatureVerifier {
    /// A good signature.
    type Signed: Clone;

    /// The signature of a pushed block, whose header has this DER.
    ///
    /// # Errors
    /// It is not a good one of this node.
    fn verify(&self, replica: ReplicaId, header_der: &[u8], push: &Push) -> Result<Self::Signed, String>;

    /// Do these nodes' signatures certify the block?
    fn certifies<'a>(&self, replicas: Voters, signed: impl Iterator<Item = &'a Self::Signed>) -> bool
    where
        Self::Signed: 'a;
}

/// What is known of one block number.
#[derive(Debug)]
pub struct Tally<S> {
    number: u64,
    previous_hash: [u8; 32],
    /// What was looked at, of whom. A node whose regencies change all the time is not looked at for ever.
    examined: BTreeMap<ReplicaId, Vec<Finality>>,
    candidates: Vec<Candidate<S>>,
}

/// A header that somebody signed.
#[derive(Debug)]
struct Candidate<S> {
    data_hash: [u8; 32],
    value: Bytes,
    support: Support,
    /// One of each who signed.
    signatures: BTreeMap<ReplicaId, S>,
}

/// A header with enough signatures.
#[derive(Clone, Debug, PartialEq)]
pub struct Certified<S> {
    /// Header hash of the block before it.
    pub previous_hash: [u8; 32],
    /// Hash of its data.
    pub data_hash: [u8; 32],
    /// `Metadata.value` of the signatures slot.
    pub value: Bytes,
    /// The signatures, in replica order.
    pub signatures: Vec<S>,
    /// Whose they are.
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
    /// Nothing yet of the block `number`, which follows the header with this hash.
    #[must_use]
    pub const fn new(number: u64, previous_hash: [u8; 32]) -> Self {
        Self { number, previous_hash, examined: BTreeMap::new(), candidates: Vec::new() }
    }

    /// Looks at what nodes have pushed until a header is certified. What is to be held against one of them goes to `report`.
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

    /// Looks at what a node pushed, once.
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
        let is_too_many = examined.len() >= REGENCIES_MAX && push.finality != Finality::Decided;
        if is_too_many || examined.contains(&push.finality) {
            return Ok(());
        }
        examined.push(push.finality);
        if push.previous_hash != self.previous_hash {
            return match push.finality {
                Finality::Decided => {
                    Err((Misbehaviour::WrongHeader, "it does not follow the block before it".to_owned()))
                }
                // The node may have had to take back the block before it.
                Finality::Tentative(_) => Ok(()),
            };
        }
        // Equal headers are signed once: of a node that has signed this one, it only matters how sure it is now.
        let signed = self.candidates.iter_mut().find(|candidate| candidate.says(&push.data_hash, &push.metadata_value));
        if let Some(candidate) = signed.filter(|candidate| candidate.signatures.contains_key(&replica)) {
            candidate.support.add(replica, push.finality);
            return Ok(());
        }
        let der = header_der(self.number, &push.previous_hash, &push.data_hash);
        let signed = verifier.verify(replica, &der, push).map_err(|what| (Misbehaviour::WrongSignature, what))?;
        let candidate = self.candidate(push);
        candidate.support.add(replica, push.finality);
        candidate.signatures.insert(replica, signed);
        Ok(())
    }

    /// The header that is certified, if one is.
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

    /// Who is sure of something else than what is certified.
    #[must_use]
    pub fn dissenters(&self, certified: &Certified<S>) -> Voters {
        let others = self.candidates.iter().filter(|candidate| !candidate.says(&certified.data_hash, &certified.value));
        others.flat_map(|candidate| candidate.support.decided().iter()).collect()
    }

    /// How many different headers have a good signature.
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

    /// Those by whose signatures it is final, if it is: their signatures count together and certify it.
    fn final_by(&self, verifier: &impl SignatureVerifier<Signed = S>) -> Option<Voters> {
        let is_final = |voters: &Voters| {
            let signed = self.signatures.iter().filter(|(replica, _)| voters.contains(**replica));
            verifier.certifies(*voters, signed.map(|(_, signed)| signed))
        };
        self.support.together().find(is_final)
    }
}

/// Regencies in which what one node says of one block is looked at. It is decided long before, or the node lies.
const REGENCIES_MAX: usize = 8;
