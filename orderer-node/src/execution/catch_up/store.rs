//! Turns fetched blocks into verified, signed entries of the ledger.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use block_store::body::read_body;
use block_store::certificate::{CertificateVerifier, Verdict, VerifierError};
use block_store::consenter_history::HistoryError;
use block_store::fetch::FetchedBlock;
use block_store::group::OrderingGroup;
use block_store::ledger::Ledger;
use block_store::verified_chain::{VerifiedChain, good_signatures};
use bytes::Bytes;
use channel_life::metadata_votes::{MetadataVotes, names};
use fabric_channel::BlockVerifier;
use fabric_proto::ChannelId;
use fabric_proto::block::{data_hash, header_hash, is_config};
use fabric_proto::common::{Block, BlockData, BlockHeader, BlockMetadata, Metadata, OrdererBlockMetadata};
use fabric_proto::metadata::{block_metadata, last_config_index, metadata_value, signatures_slot};
use frontend_client::misbehaviour::Misbehaviour;
use mod_smart::ReplicaId;
use prost::Message as _;

use super::failure::{Complaint, Failure};
use super::section::Expected;
use crate::execution::signer::{BlockSigner, SignatureStyle};
use crate::fault::Fault;

/// Puts fetched blocks into the ledger of one channel.
pub(super) struct BlockStore {
    pub(super) channel: ChannelId,
    pub(super) ledger: Arc<Ledger>,
    pub(super) group: Arc<OrderingGroup>,
    pub(super) signer: BlockSigner,
    pub(super) style: SignatureStyle,
    /// The last block that was made before this group began to order the channel.
    pub(super) taken_up_at: u64,
    /// The metadata values that other members report for blocks without a certificate. They determine which value this
    /// node signs.
    pub(super) votes: Mutex<MetadataVotes>,
}

/// How blocks are verified under one configuration. Valid until the next config block.
pub(super) struct Rules {
    last_config: u64,
    /// Verifies this group's block certificates. `None` if this release cannot read the configuration, or it belongs to
    /// another group. No certificate of this group is accepted then.
    verifier: Option<CertificateVerifier>,
    /// The last block that was made before this group ordered the channel, and the verifier for the blocks up to that
    /// one. They count as certified if a peer would accept them.
    others: Option<(u64, BlockVerifier)>,
}

/// A fetched block that matches its expected header, ready to be stored.
pub(super) struct Verified {
    expected: Expected,
    given: FetchedBlock,
    source: ReplicaId,
    /// The rules under which the block's signatures were verified. If a config block is stored before this block, it
    /// must be verified again.
    rules: Arc<Rules>,
    signed: Result<Signed, Failure>,
    is_config: bool,
}

/// A fetched block in the form in which it is stored.
struct Signed {
    /// The encoded block, with only this node's signature.
    encoded: Bytes,
    /// The content of the block's SIGNATURES metadata, if the block came with enough signatures for a certificate.
    certificate: Option<Bytes>,
    complaint: Option<Complaint>,
}

/// The verdict on the signatures that came with a fetched block.
enum Signatures {
    /// Enough valid signatures to form a certificate.
    Complete(Metadata),
    /// Too few signatures for a certificate.
    Few,
    /// The signatures could not be checked, because there is no verifier for the configuration in force.
    Unknown,
}

/// The result of storing a run of blocks.
pub(super) struct StoreOutcome {
    pub(super) stored: Vec<Stored>,
    /// The rules for the block after the stored ones.
    pub(super) rules: Arc<Rules>,
    /// Why the remaining blocks were not stored, if any remain.
    pub(super) outcome: Result<(), Failure>,
}

/// A block that was stored.
pub(super) struct Stored {
    pub(super) is_certified: bool,
    /// Set if the sender attached invalid signatures or metadata. The block itself is correct.
    pub(super) complaint: Option<Complaint>,
}

impl BlockStore {
    pub(super) fn votes(&self) -> MutexGuard<'_, MetadataVotes> {
        self.votes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Verifies a block against its expected header, and its certificate under `rules`. This is slow but does not touch
    /// the ledger, so any number of blocks can be verified in parallel.
    pub(super) fn verify_block(
        &self,
        rules: Arc<Rules>,
        expected: Expected,
        given: FetchedBlock,
        source: ReplicaId,
    ) -> Result<Verified, Failure> {
        let Expected { number, previous_hash, .. } = expected;
        let (data, data_hash) =
            check_body(expected, &given.body).map_err(|what| Failure::Misbehaved((Misbehaviour::WrongBody, what)))?;
        let header = BlockHeader {
            number,
            previous_hash: Bytes::copy_from_slice(&previous_hash),
            data_hash: Bytes::copy_from_slice(&data_hash),
        };
        let is_config = is_config(&data.data);
        let last_config = if is_config { number } else { rules.last_config };
        let signatures = rules.verify_signatures(&header, &given.signatures, last_config);
        if !matches!(signatures, Ok(Signatures::Complete(_) | Signatures::Unknown)) {
            self.votes().record(number, source, &given.signatures);
        }
        let signed = self.sign(header, data, last_config, signatures);
        Ok(Verified { expected, given, source, rules, signed, is_config })
    }

    /// Adds this node's signature to the block, over the metadata value that the other members sign.
    fn sign(
        &self,
        header: BlockHeader,
        data: BlockData,
        last_config: u64,
        signatures: Result<Signatures, String>,
    ) -> Result<Signed, Failure> {
        let known = || self.votes().value_to_sign(header.number, last_config).ok_or(Failure::Unclear);
        let (certificate, value, complaint) = match signatures {
            Ok(Signatures::Complete(certificate)) => (Some(certificate.clone()), certificate.value, None),
            Ok(Signatures::Few) => (None, known()?, None),
            Ok(Signatures::Unknown) => (None, metadata_value(last_config, Bytes::new()), None),
            Err(what) => (None, known()?, Some((Misbehaviour::WrongSignature, what))),
        };
        let said = OrdererBlockMetadata::decode(value.clone()).unwrap_or_default();
        let own = self.signer.sign(self.style, &value, &header.der()).map_err(Failure::Ours)?;
        let mut metadata = block_metadata(last_config, said.consenter_metadata, Vec::new());
        metadata.metadata[0] = signatures_slot(value, vec![own]);
        let block = Block { header: Some(header), data: Some(data), metadata: Some(metadata) };
        let encoded = block.encode_to_vec().into();
        let certificate = certificate.map(|Metadata { value, signatures }| signatures_slot(value, signatures));
        Ok(Signed { encoded, certificate, complaint })
    }

    /// Appends verified blocks to the ledger in order, up to the first failure. `rules` must be those in force for the
    /// first block. Does blocking file I/O.
    pub(super) fn put(&self, blocks: Vec<Verified>, rules: Arc<Rules>) -> StoreOutcome {
        let mut put = StoreOutcome { stored: Vec::new(), rules, outcome: Ok(()) };
        for verified in blocks {
            match self.put_one(verified, &mut put.rules) {
                Ok(stored) => put.stored.push(stored),
                Err(refused) => {
                    put.outcome = Err(refused);
                    break;
                }
            }
        }
        put
    }

    fn put_one(&self, verified: Verified, rules: &mut Arc<Rules>) -> Result<Stored, Failure> {
        // Verify the block again if a config block was stored after its first verification.
        let is_outdated = !Arc::ptr_eq(&verified.rules, rules);
        let verified = if is_outdated {
            self.verify_block(Arc::clone(rules), verified.expected, verified.given, verified.source)?
        } else {
            verified
        };
        let number = verified.expected.number;
        let Signed { encoded, certificate, complaint } = verified.signed?;
        self.ledger.append(number, encoded)?;
        let is_certified = certificate.is_some();
        if let Some(slot0) = certificate {
            self.ledger.certify(number, slot0)?;
        }
        self.votes().forget(number);
        if verified.is_config {
            *rules = self.rules_after(number)?;
        }
        Ok(Stored { is_certified, complaint })
    }

    /// The verification rules for the block after `number`. Block `number` must be in the ledger. Does blocking file
    /// I/O.
    pub(super) fn rules_after(&self, number: u64) -> Result<Arc<Rules>, Failure> {
        let malformed = || Failure::Ours(Fault::Diverged { channel: self.channel.to_string(), number });
        let stored = self.ledger.read(number)?.ok_or_else(malformed)?;
        let block = Block::decode(stored.encoded()).map_err(|_| malformed())?;
        let last_config = last_config_index(&block).map_err(|_| malformed())?;
        let others = self.rules_of_others(number);
        let verifier = match CertificateVerifier::after(&self.ledger, number, &self.group) {
            Ok(verifier) => Some(verifier),
            Err(VerifierError::History(HistoryError::Ledger(error))) => return Err(error.into()),
            Err(error) => {
                if others.is_none() {
                    tracing::warn!(channel = %self.channel, %error, "blocks are fetched without their certificates");
                }
                None
            }
        };
        Ok(Arc::new(Rules { last_config, verifier, others }))
    }

    /// If the block after `number` was made before this group ordered the channel: the last such block, and a verifier
    /// that judges it as a peer would.
    fn rules_of_others(&self, number: u64) -> Option<(u64, BlockVerifier)> {
        let chain = (number < self.taken_up_at).then(|| VerifiedChain::below(&self.ledger, number + 1).ok())??;
        Some((self.taken_up_at, BlockVerifier::new(chain.config()?)))
    }
}

impl Verified {
    /// The size of the block's body.
    pub(super) fn bytes(&self) -> usize {
        self.given.body.len()
    }
}

impl Rules {
    /// Verifies the signatures that came with a fetched block, and that their metadata value names `last_config` as the
    /// last config block. A certificate authenticates that value, but we check it ourselves: stored data depends on it,
    /// and on some channels one malicious node can make a certificate.
    fn verify_signatures(&self, header: &BlockHeader, given: &Bytes, last_config: u64) -> Result<Signatures, String> {
        let decode = || Metadata::decode(given.clone()).map_err(|error| error.to_string());
        let (slot0, is_certified) = if let Some(verifier) = self.verifier_of_others(header.number) {
            let metadata = BlockMetadata { metadata: vec![given.clone()] };
            if verifier.verify_signatures(header, &metadata).is_err() {
                // The earlier orderers' signatures do not suffice. The members can still certify the block, if all of
                // them sign the metadata value that those orderers signed.
                return Ok(Signatures::Few);
            }
            let slot0 = good_signatures(verifier, header, decode()?);
            // Fabric's orderers before v1.4.1 signed an empty metadata value, which names no config block to check.
            if slot0.value.is_empty() {
                return Ok(Signatures::Complete(slot0));
            }
            (slot0, true)
        } else {
            let Some(verifier) = &self.verifier else { return Ok(Signatures::Unknown) };
            let slot0 = decode()?;
            match verifier.verify(header, &slot0) {
                Verdict::Certified => (slot0, true),
                Verdict::TooFew => (slot0, false),
                Verdict::Wrong(what) => return Err(what),
            }
        };
        if !names(&slot0.value, last_config) {
            return Err(format!("it does not name block {last_config} as the last config block"));
        }
        Ok(if is_certified { Signatures::Complete(slot0) } else { Signatures::Few })
    }

    fn verifier_of_others(&self, number: u64) -> Option<&BlockVerifier> {
        self.others.as_ref().filter(|(last, _)| number <= *last).map(|(_, verifier)| verifier)
    }
}

/// Decodes a block's body and returns it with its hash, if it matches the expected header hash.
fn check_body(expected: Expected, body: &Bytes) -> Result<(BlockData, [u8; 32]), String> {
    let data = read_body(body)?;
    let data_hash = data_hash(&data.data);
    if header_hash(expected.number, &expected.previous_hash, &data_hash) != expected.header_hash {
        return Err("it does not belong to the header that the chain says".to_owned());
    }
    Ok((data, data_hash))
}
