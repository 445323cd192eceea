//! Real certificates, for the blocks that a peer or a follower verifies.

use std::sync::LazyLock;

use anyhow::Context as _;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use block_store::verified_chain::VerifiedChain;
use bytes::Bytes;
use fabric_proto::common::{self, BlockData};
use fabric_proto::metadata::{SignerHeader, block_metadata, signature_preimage, signatures_slot};
use p256::ecdsa::Signature;
use p256::pkcs8::SecretDocument;

use super::NODES;
use super::chain::{Block, Era};
use crate::queue::Place;

impl Block {
    /// As Deliver gives it, with the signatures of all who ordered it. Those are random, and no run depends on their
    /// bytes.
    pub(super) fn delivered(&self) -> anyhow::Result<common::Block> {
        let sign = |place: Place| {
            let signer = SignerHeader::from_identifier(place as u32 + 1, Bytes::new());
            let preimage = signature_preimage(&self.value, &signer, &self.header.der());
            let signature = KEYS[place].as_ref().context("an orderer's key")?.sign(&SystemRandom::new(), &preimage)?;
            let signature = Signature::from_slice(signature.as_ref())?.normalize_s().to_der();
            Ok(signer.into_signature(Bytes::copy_from_slice(signature.as_bytes())))
        };
        let signatures = self.parent.iter().flat_map(|parent| parent.era.members()).map(sign);
        let mut metadata = block_metadata(self.era.number, Bytes::new(), Vec::new());
        metadata.metadata[0] = signatures_slot(self.value.clone(), signatures.collect::<anyhow::Result<_>>()?);
        let data = BlockData { data: self.data.clone() };
        Ok(common::Block { header: Some(self.header.clone()), data: Some(data), metadata: Some(metadata) })
    }

    /// What the next block has to fit.
    pub(super) fn verifier(&self) -> VerifiedChain {
        VerifiedChain::after(self.tip, self.era.number, (*self.era.config).clone())
    }
}

impl Era {
    pub(super) fn has_second_authority(&self) -> bool {
        memchr::memmem::find(&self.encoded, SECOND_AUTHORITY.as_bytes()).is_some()
    }

    pub(super) fn names_renewed_certificate(&self, place: Place) -> bool {
        let mut identities = self.config.consenters().iter().filter_map(|consenter| consenter.identity.as_ref());
        identities.any(|identity| identity.pem == RENEWED[place])
    }
}

pub(super) const SECOND_AUTHORITY: &str = include_str!("../../../tests/data/renewed/ca.pem");

/// Its certificates for the orderers' keys.
pub(super) const RENEWED: [&str; NODES] = [
    include_str!("../../../tests/data/renewed/o1.pem"),
    include_str!("../../../tests/data/renewed/o2.pem"),
    include_str!("../../../tests/data/renewed/o3.pem"),
    include_str!("../../../tests/data/renewed/o4.pem"),
];

macro_rules! key_of {
    ($orderer:literal) => {
        include_str!(concat!(
            "../../../tests/data/crypto/ordererOrganizations/orderer.example.com/orderers/",
            $orderer,
            ".orderer.example.com/msp/keystore/priv_sk"
        ))
    };
}

/// AWS-LC signs quickly in an unoptimised build too.
static KEYS: LazyLock<[Option<EcdsaKeyPair>; NODES]> = LazyLock::new(|| {
    [key_of!("o1"), key_of!("o2"), key_of!("o3"), key_of!("o4")].map(|pem| {
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, SecretDocument::from_pem(pem).ok()?.1.as_bytes())
            .ok()
    })
});
