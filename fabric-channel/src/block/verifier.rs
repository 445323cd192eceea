//! Verification of blocks, exactly as a Fabric v3 peer does it.
//!
//! One verifier belongs to one configuration: the block after a configuration block needs the verifier of that
//! configuration, while the configuration block itself is verified under the old one
//! (fabric-channel/CONTRACT.md#block-validation-policy). A verifier is a value without state, so it may be shared by
//! threads.
//!
//! A *collector* gets signatures one by one: [`BlockVerifier::verify_signature`] for each, then
//! [`crate::BlockPolicy::is_satisfied`]. A *receiver* of whole blocks uses [`BlockVerifier::verify_block`]. Both end in
//! the same policy evaluation. See fabric-channel/CONTRACT.md#block-signatures,
//! fabric-channel/CONTRACT.md#block-verification and fabric-channel/CONTRACT.md#envelope-encoding.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::block::SLOT_COUNT;
use fabric_proto::common::{
    Block, BlockHeader, BlockMetadata, IdentifierHeader, Metadata, MetadataSignature, SignatureHeader,
};
use fabric_proto::go;
use fabric_proto::metadata::{SignerHeader, parse_signatures_slot, signature_preimage};

use crate::block::reject::{BlockReject, Reject};
use crate::block::well_formed::{self};
use crate::config::bundle::Bundle;
use crate::config::channel_config::ChannelConfig;
use crate::limits::BLOCK_SIGNATURES_MAX;
use crate::msp::identity::{self, Identity, IdentityKey};
use crate::policy::block_validation::{BlockPolicy, VerifiedSigner};

/// Verifies the blocks that follow one configuration of a channel. Cloning is cheap.
#[derive(Debug, Clone)]
pub struct BlockVerifier {
    bundle: Arc<Bundle>,
    policy: BlockPolicy,
    /// Whether a signature may name its signer by consenter id, which needs channel capability V3_0.
    accepts_identifiers: bool,
    consenters: Arc<Consenters>,
}

/// The consenters' identities, parsed once. A consenter whose MSP cannot deserialise its identity is left out.
#[derive(Debug, Default)]
struct Consenters {
    by_id: BTreeMap<u32, Identity>,
    by_key: BTreeMap<IdentityKey, u32>,
    /// The consenters' identities by their serialised form, so that a consenter's certificate is not parsed for every
    /// signature.
    by_creator: BTreeMap<Bytes, Identity>,
}

impl BlockVerifier {
    #[must_use]
    pub fn new(config: &ChannelConfig) -> Self {
        let accepts_identifiers = config.has_bft_capability();
        Self {
            bundle: Arc::clone(config.bundle()),
            policy: config.block_policy().clone(),
            accepts_identifiers,
            consenters: Arc::new(Consenters::read(config)),
        }
    }

    /// The BlockValidation policy, which a block's signatures have to satisfy together.
    #[must_use]
    pub fn policy(&self) -> &BlockPolicy {
        &self.policy
    }

    /// Verifies one signature. `header_der` is the DER of the block header, `metadata_value` the signed value of
    /// the slot SIGNATURES.
    ///
    /// # Errors
    /// [`Reject`]; such a signature must not be stored, see [`Reject::invalidates_block`].
    pub fn verify_signature(
        &self,
        header_der: &[u8],
        metadata_value: &[u8],
        signature: &MetadataSignature,
    ) -> Result<VerifiedSigner, Reject> {
        let header = self.signer_header(signature);
        let identity = self.signer(&header)?;
        let message = signature_preimage(metadata_value, &header, header_der);
        self.verify_by(identity, &message, &signature.signature)
    }

    fn verify_by(&self, identity: Identity, message: &[u8], signature: &[u8]) -> Result<VerifiedSigner, Reject> {
        // Verify with AWS-LC and not with this crate's faster precomputed tables, because a quorum of these signatures
        // makes a node or frontend trust a block.
        identity.verify_unless_own(message, signature)?;
        let consenter = self.consenters.by_key.get(identity.key()).copied();
        Ok(VerifiedSigner { identity, consenter })
    }

    /// The id of the consenter that made a signature, for counting distinct consenters. On type BFT, every signer that
    /// counts for the derived BlockValidation policy has an id. On type etcdraft it is `None`, because the
    /// configuration does not list the consenters' signing identities.
    #[must_use]
    pub fn signer_of(&self, signer: &VerifiedSigner) -> Option<u32> {
        signer.consenter
    }

    /// Verifies a whole block: its number, previous hash, metadata slots, envelope encoding, data hash and signatures.
    ///
    /// Without `previous_hash` the link to the previous block is not checked, as when a node starts in the middle of a
    /// chain.
    ///
    /// # Errors
    /// [`BlockReject`], the first rule that is broken, in the order of a peer.
    pub fn verify_block(
        &self,
        block: &Block,
        expected_number: u64,
        previous_hash: Option<&[u8]>,
    ) -> Result<(), BlockReject> {
        let header = check_header(block, expected_number, previous_hash)?;
        let metadata = check_slots(block, header.number)?;
        let number = header.number;
        well_formed::check_entries(block.entries()).map_err(|why| BlockReject::Data { number, why })?;
        if fabric_proto::block::data_hash(block.entries())[..] != header.data_hash[..] {
            return Err(BlockReject::WrongDataHash { number });
        }
        self.verify_signatures(header, metadata)
    }

    /// Verifies header and signatures of a block that comes without its data.
    ///
    /// # Errors
    ///
    /// [`BlockReject`], the first rule that is broken, in the order of a peer.
    pub fn verify_attestation(
        &self,
        block: &Block,
        expected_number: u64,
        previous_hash: Option<&[u8]>,
    ) -> Result<(), BlockReject> {
        let header = check_header(block, expected_number, previous_hash)?;
        let metadata = check_slots(block, header.number)?;
        self.verify_signatures(header, metadata)
    }

    /// Verifies only that a block's signatures satisfy the BlockValidation policy. The block's data and its place in
    /// the chain are not checked.
    pub fn verify_signatures(&self, header: &BlockHeader, metadata: &BlockMetadata) -> Result<(), BlockReject> {
        let number = header.number;
        let Metadata { value, signatures } =
            parse_signatures_slot(metadata).map_err(|_| BlockReject::MalformedSignatures { number })?;
        if signatures.len() > BLOCK_SIGNATURES_MAX {
            let count = signatures.len();
            return Err(BlockReject::TooManySignatures { number, count });
        }
        // An unreadable header invalidates the block even after a sufficient set of signatures, so all headers are
        // parsed before any signature is verified.
        for (index, signature) in signatures.iter().enumerate() {
            self.check_signer_header(signature).map_err(|why| BlockReject::Signature { number, index, why })?;
        }
        let signers = self.distinct_signers(&header.der(), &value, &signatures);
        if !self.policy.is_satisfied(&signers) {
            return Err(BlockReject::PolicyNotSatisfied { number });
        }
        Ok(())
    }

    /// The signers whose signatures verify. Repeating the signature of an accepted signer costs no second verification.
    fn distinct_signers(
        &self,
        header_der: &[u8],
        value: &[u8],
        signatures: &[MetadataSignature],
    ) -> Vec<VerifiedSigner> {
        let mut signers: Vec<VerifiedSigner> = Vec::new();
        for signature in signatures {
            let header = self.signer_header(signature);
            let Ok(identity) = self.signer(&header) else {
                continue;
            };
            if signers.iter().any(|signer| signer.identity == identity) {
                continue;
            }
            let message = signature_preimage(value, &header, header_der);
            if let Ok(signer) = self.verify_by(identity, &message, &signature.signature) {
                signers.push(signer);
            }
        }
        signers
    }

    /// Which of the two headers of a signature names its signer.
    fn signer_header(&self, signature: &MetadataSignature) -> SignerHeader {
        if self.accepts_identifiers {
            return SignerHeader::of(signature);
        }
        SignerHeader::Signature(signature.signature_header.clone())
    }

    fn check_signer_header(&self, signature: &MetadataSignature) -> Result<(), Reject> {
        match self.signer_header(signature) {
            SignerHeader::Signature(bytes) => parse_signature_header(&bytes).map(drop),
            SignerHeader::Identifier(bytes) => parse_identifier_header(&bytes).map(drop),
        }
    }

    fn signer(&self, header: &SignerHeader) -> Result<Identity, Reject> {
        match header {
            SignerHeader::Identifier(bytes) => {
                let id = parse_identifier_header(bytes)?.identifier;
                let known = self.consenters.by_id.get(&id);
                known.cloned().ok_or(Reject::UnknownConsenter(id))
            }
            SignerHeader::Signature(bytes) => {
                let creator = parse_signature_header(bytes)?.creator;
                if let Some(known) = self.consenters.by_creator.get(&creator) {
                    return Ok(known.clone());
                }
                Ok(self.bundle.msps().deserialise(&creator)?)
            }
        }
    }
}

impl Consenters {
    fn read(config: &ChannelConfig) -> Self {
        let mut read = Self::default();
        for consenter in config.consenters() {
            let (Some(msp_id), Some(signing)) = (&consenter.msp_id, &consenter.identity) else {
                continue;
            };
            let Ok(identity) = config.msps().identity(msp_id, &signing.pem) else {
                continue;
            };
            let creator = identity::serialise(msp_id, &signing.pem);
            read.by_id.insert(consenter.id, identity.clone());
            read.by_key.insert(identity.key().clone(), consenter.id);
            read.by_creator.insert(creator, identity);
        }
        read
    }
}

fn parse_signature_header(bytes: &Bytes) -> Result<SignatureHeader, Reject> {
    go::decode::<SignatureHeader>(bytes.clone()).map_err(|_| Reject::MalformedSignatureHeader)
}

fn parse_identifier_header(bytes: &Bytes) -> Result<IdentifierHeader, Reject> {
    go::decode::<IdentifierHeader>(bytes.clone()).map_err(|_| Reject::MalformedIdentifierHeader)
}

fn check_header<'a>(
    block: &'a Block,
    expected_number: u64,
    previous_hash: Option<&[u8]>,
) -> Result<&'a BlockHeader, BlockReject> {
    let header = block.header.as_ref().ok_or(BlockReject::NoHeader)?;
    if header.number != expected_number {
        return Err(BlockReject::WrongNumber { expected: expected_number, actual: header.number });
    }
    if previous_hash.is_some_and(|hash| hash != &header.previous_hash[..]) {
        let number = header.number;
        return Err(BlockReject::WrongPreviousHash { number });
    }
    Ok(header)
}

fn check_slots(block: &Block, number: u64) -> Result<&BlockMetadata, BlockReject> {
    let slots = block.metadata.as_ref();
    let count = slots.map_or(0, |metadata| metadata.metadata.len());
    slots.filter(|_| count >= SLOT_COUNT).ok_or(BlockReject::TooFewSlots { number, count })
}
