//! The tally of `frontend-client` with this crate's rule, on blocks that Fabric's orderers signed.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use crate::certificate::{CertificateVerifier, PushVerifier, Verdict};
use crate::group::ordering_group;
use fabric_channel::ChannelConfig;
use fabric_proto::common::{Block, Metadata, MetadataSignature};
use fabric_proto::metadata::{SignerHeader, parse_signatures_slot};
use prost::Message as _;

use bytes::Bytes;
use frontend_client::finality::Finality;
use frontend_client::message::Push;
use frontend_client::misbehaviour::Misbehaviour;
use frontend_client::tally::{SignatureVerifier, Tally};
use mod_smart::{ReplicaId, Voters};

/// Block `number` of a chain that Fabric's own orderers signed, as each of its signers would have pushed it.
fn real(number: u64) -> (Vec<(ReplicaId, Push)>, Metadata, [u8; 32]) {
    let path = format!("{}/../frontend-shim/tests/data/chain/{number}.block", env!("CARGO_MANIFEST_DIR"));
    let block = Block::decode(Bytes::from(std::fs::read(path).unwrap())).unwrap();
    let header = block.header.clone().unwrap();
    let slot0 = parse_signatures_slot(block.metadata.as_ref().unwrap()).unwrap();
    let pushes = slot0.signatures.iter().map(|signature| {
        let SignerHeader::Identifier(signer) = SignerHeader::of(signature) else { panic!("a v3 block") };
        let signer = fabric_proto::common::IdentifierHeader::decode(signer).unwrap().identifier;
        let push = Push {
            channel: "bftch".parse().unwrap(),
            number,
            finality: Finality::Decided,
            previous_hash: header.previous_hash[..].try_into().unwrap(),
            data_hash: header.data_hash[..].try_into().unwrap(),
            metadata_value: slot0.value.clone(),
            signature: signature.encode_to_vec().into(),
            body: None,
        };
        (ReplicaId(signer as u16 - 1), push)
    });
    (pushes.collect(), slot0.clone(), header.previous_hash[..].try_into().unwrap())
}

fn verifier() -> PushVerifier {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../frontend-shim/tests/data/chain/0.block");
    let genesis = Block::decode(Bytes::from(std::fs::read(path).unwrap())).unwrap();
    let config = ChannelConfig::from_block(&genesis).unwrap();
    PushVerifier::new(&config, Arc::new(ordering_group(&config).unwrap()))
}

#[test]
fn real_blocks_are_certified_by_exactly_their_signers() {
    let verifier = verifier();
    for number in 1..=4 {
        let (pushes, slot0, previous_hash) = real(number);
        let mut tally = Tally::new(number, previous_hash);
        for (replica, push) in &pushes {
            assert_eq!(tally.certified(&verifier), None, "a quorum is needed");
            tally.examine(*replica, push, &verifier).unwrap();
            tally.examine(*replica, push, &verifier).unwrap();
        }
        let certified = tally.certified(&verifier).unwrap();
        assert_eq!(certified.voters, pushes.iter().map(|(replica, _)| *replica).collect());
        assert_eq!(certified.value, slot0.value);
        let is_in =
            |signature: &MetadataSignature| certified.signatures.iter().any(|signed| signed.signature == *signature);
        assert!(slot0.signatures.iter().all(is_in));
        assert!(tally.dissenters(&certified).is_empty());
    }
}

#[test]
fn a_signature_counts_for_its_signer_its_header_and_its_value_only() {
    let (verifier, (pushes, _, previous_hash)) = (verifier(), real(2));
    let (signer, push) = &pushes[0];
    let examine = |replica: ReplicaId, push: &Push| {
        let mut tally = Tally::new(2, previous_hash);
        let outcome = tally.examine(replica, push, &verifier);
        assert!(tally.headers() == usize::from(outcome.is_ok()));
        outcome.map_err(|(misbehaviour, _)| misbehaviour)
    };
    assert_eq!(examine(*signer, push), Ok(()));
    let another = ReplicaId((signer.0 + 1) % 4);
    assert_eq!(examine(another, push), Err(Misbehaviour::WrongSignature));
    let changed = Push { metadata_value: Bytes::from_static(b"\x0a\x00"), ..push.clone() };
    assert_eq!(examine(*signer, &changed), Err(Misbehaviour::WrongSignature));
    let changed = Push { data_hash: [1; 32], ..push.clone() };
    assert_eq!(examine(*signer, &changed), Err(Misbehaviour::WrongSignature));
    let changed = Push { previous_hash: [1; 32], ..push.clone() };
    assert_eq!(examine(*signer, &changed), Err(Misbehaviour::WrongHeader));
    let mut tally = Tally::new(3, previous_hash);
    assert!(tally.examine(*signer, push, &verifier).is_err(), "under another number");
}

/// WHEAT: thesis 5.3.2, and docs/internals/weights.md#tentative-blocks.
#[test]
fn tentative_pushes_count_together_in_one_regency_and_with_decided_ones() {
    use Finality::{Decided, Tentative};
    let (verifier, (pushes, _, previous_hash)) = (verifier(), real(2));
    let (zero, one) = (Tentative(mod_smart::Regency(0)), Tentative(mod_smart::Regency(1)));
    let voters = |finalities: [Finality; 3]| {
        let mut tally = Tally::new(2, previous_hash);
        for ((replica, push), finality) in pushes.iter().zip(finalities) {
            tally.examine(*replica, &Push { finality, ..push.clone() }, &verifier).unwrap();
        }
        tally.certified(&verifier).map(|certified| certified.voters.len())
    };
    assert_eq!(pushes.len(), 3);
    assert_eq!(voters([zero, zero, zero]), Some(3));
    assert_eq!(voters([zero, zero, Decided]), Some(3));
    assert_eq!(voters([one, Decided, Decided]), Some(3));
    assert_eq!(voters([zero, zero, one]), None, "two regencies");
    assert_eq!(voters([zero, one, Decided]), None, "two regencies");
}

#[test]
fn a_node_that_becomes_sure_is_believed_without_another_signature() {
    let (verifier, (pushes, _, previous_hash)) = (verifier(), real(2));
    let regencies = [0, 1, 2].map(|regency| Finality::Tentative(mod_smart::Regency(regency)));
    let mut tally = Tally::new(2, previous_hash);
    for ((replica, push), finality) in pushes.iter().zip(regencies) {
        tally.examine(*replica, &Push { finality, ..push.clone() }, &verifier).unwrap();
    }
    for (replica, push) in &pushes[..2] {
        assert_eq!(tally.certified(&verifier), None);
        let again = Push { signature: Bytes::from_static(b"another"), ..push.clone() };
        assert_eq!(tally.examine(*replica, &again, &verifier).unwrap_err().0, Misbehaviour::WrongSignature);
    }
    assert!(tally.certified(&verifier).is_some());
}

#[test]
fn a_tentative_push_that_follows_a_block_that_was_taken_back_is_nothing_to_complain_of() {
    let (verifier, (pushes, _, previous_hash)) = (verifier(), real(2));
    let mut tally = Tally::new(2, previous_hash);
    let (replica, push) = &pushes[0];
    let finality = Finality::Tentative(mod_smart::Regency(0));
    let stale = Push { previous_hash: [3; 32], finality, ..push.clone() };
    assert_eq!(tally.examine(*replica, &stale, &verifier), Ok(()));
    assert_eq!(tally.examine(*replica, push, &verifier), Ok(()));
    assert_eq!(tally.headers(), 1);
}

#[test]
fn a_first_wrong_push_is_the_only_one_of_its_node() {
    let (verifier, (pushes, _, previous_hash)) = (verifier(), real(2));
    let mut tally = Tally::new(2, previous_hash);
    let (signer, push) = &pushes[0];
    let wrong = Push { data_hash: [1; 32], ..push.clone() };
    assert!(tally.examine(*signer, &wrong, &verifier).is_err());
    assert_eq!(tally.examine(*signer, push, &verifier), Ok(()), "not looked at");
    for (replica, push) in &pushes[1..] {
        tally.examine(*replica, push, &verifier).unwrap();
    }
    assert_eq!(tally.certified(&verifier), None);
}

#[test]
fn a_node_may_sign_its_decided_header_anew_a_few_times() {
    let (verifier, (pushes, _, previous_hash)) = (verifier(), real(2));
    let (signer, push) = &pushes[0];
    for (failures, counts) in [(1, true), (7, true), (8, false)] {
        let mut tally = Tally::new(2, previous_hash);
        for byte in 0..failures {
            let void = Push { signature: vec![byte].into(), ..push.clone() };
            assert!(tally.examine(*signer, &void, &verifier).is_err());
            assert_eq!(tally.examine(*signer, &void, &verifier), Ok(()), "not looked at again");
        }
        let certified = tally.count(pushes.iter().map(|(replica, push)| (*replica, push)), &verifier, |_, _, _| {});
        assert_eq!(certified.is_some(), counts, "{failures}");
    }
}

#[test]
fn a_signer_that_an_old_configuration_does_not_know_neither_counts_nor_is_blamed() {
    let config = |genesis: &[u8]| ChannelConfig::from_block(&Block::decode(genesis).unwrap()).unwrap();
    let old = config(include_bytes!("../../../fabric-channel/tests/data/raft/genesis.block"));
    let other = config(include_bytes!("../../../frontend-shim/tests/data/chain/0.block"));
    let msp_id = &old.orderer_organizations().values().next().unwrap().msp_id;
    let verifier = PushVerifier::new(&old, Arc::new(ordering_group(&old).unwrap()));
    let (pushes, _, previous_hash) = real(2);
    let examine = |pem: &[u8]| {
        let creator = fabric_channel::serialise(msp_id, pem);
        let header = fabric_proto::common::SignatureHeader { creator, ..Default::default() }.encode_to_vec().into();
        let signature = MetadataSignature { signature_header: header, ..Default::default() };
        let push = Push { signature: signature.encode_to_vec().into(), ..pushes[0].1.clone() };
        let mut tally = Tally::new(2, previous_hash);
        let pushed = tally.examine(ReplicaId(0), &push, &verifier);
        let slot0 = Metadata { signatures: vec![signature], ..Metadata::default() };
        let fetched = CertificateVerifier::new(&old, Arc::clone(&verifier.group)).verify(&Default::default(), &slot0);
        (pushed.is_ok(), fetched == Verdict::TooFew, tally.headers())
    };
    assert_eq!(examine(other.consenters()[0].server_tls_cert.to_pem().as_bytes()), (true, true, 0));
    assert_eq!(examine(b"no certificate"), (false, false, 0));
}

/// Every signature verifies, and only one satisfies the policy, as with a revoked certificate and its renewal.
struct OnlyRenewed;

impl SignatureVerifier for OnlyRenewed {
    type Signed = Bytes;

    fn verify(&self, _: ReplicaId, _: &[u8], push: &Push) -> Result<Bytes, String> {
        Ok(push.signature.clone())
    }

    fn certifies<'a>(&self, _: Voters, mut signed: impl Iterator<Item = &'a Bytes>) -> bool {
        signed.any(|signature| signature == "renewed")
    }
}

#[test]
fn a_new_signature_replaces_a_tentative_or_a_decided_one() {
    let (pushes, _, previous_hash) = real(2);
    let (signer, push) = &pushes[0];
    let [first, second] = [0, 1].map(|regency| Finality::Tentative(mod_smart::Regency(regency)));
    for (finality, renewed_at) in [(first, Finality::Decided), (Finality::Decided, Finality::Decided), (first, second)]
    {
        let mut tally = Tally::new(2, previous_hash);
        tally.examine(*signer, &Push { finality, ..push.clone() }, &OnlyRenewed).unwrap();
        assert_eq!(tally.certified(&OnlyRenewed), None);
        for finality in [renewed_at, Finality::Decided] {
            let renewed = Push { finality, signature: "renewed".into(), ..push.clone() };
            tally.examine(*signer, &renewed, &OnlyRenewed).unwrap();
        }
        assert_eq!(tally.certified(&OnlyRenewed).unwrap().signatures, ["renewed"]);
    }
}
