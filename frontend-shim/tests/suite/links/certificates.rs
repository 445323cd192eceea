//! Verifying the signatures that another node has collected for a block.

use std::assert_matches;
use std::sync::Arc;

use block_store::certificate::{CertificateVerifier, ConsenterCounts, Verdict};
use fabric_proto::common::{Block, Metadata};
use fabric_proto::metadata::parse_signatures_slot;
use frontend_client::message::Bodies;
use frontend_shim::links::frame::ToFrontend;
use prost::Message as _;

use crate::support::network::{Network, eventually};

/// A block as it was certified by a collector.
struct Collected {
    block: Block,
    slot0: Metadata,
    verifier: CertificateVerifier,
}

impl Collected {
    /// Block 1, signed by these nodes in this order, of whom the last one is needed.
    async fn by(network: &Network, replicas: &[usize]) -> Self {
        let (frontend, mut nodes) = network.welcomed(Bodies::SharedLedger).await;
        let local = network.channel();
        frontend.add_channel(local.channel.clone()).unwrap();
        let ledger = local.channel.ledger();
        let block = network.chain(1, 100).remove(0);
        ledger.append(1, block.bare()).unwrap();
        for &replica in replicas {
            assert_eq!(ledger.certified_height(), 1, "one more is needed");
            nodes[replica].send(ToFrontend::Push(network.push(replica, &block))).await;
            eventually("the push arrives", || frontend.counters().nodes[replica].pushes == 1).await;
        }
        eventually("the block is certified", || ledger.certified_height() == 2).await;
        let block = Block::decode(ledger.read(1).unwrap().unwrap().encoded()).unwrap();
        let slot0 = parse_signatures_slot(block.metadata.as_ref().unwrap()).unwrap();
        assert_eq!(slot0.signatures.len(), replicas.len());
        let verifier = CertificateVerifier::after(ledger, 0, &Arc::new(network.group())).unwrap();
        Self { block, slot0, verifier }
    }

    /// What these of its signatures are worth.
    fn verify(&self, signatures: &[usize]) -> Verdict {
        let signatures = signatures.iter().map(|at| self.slot0.signatures[*at].clone()).collect();
        let slot0 = Metadata { signatures, ..self.slot0.clone() };
        self.verifier.verify(self.block.header.as_ref().unwrap(), &slot0)
    }
}

#[tokio::test]
async fn what_a_collector_certifies_is_certified_for_whoever_fetches_it() {
    let network = || Network::new(&FIVE);
    let collected = Collected::by(&network(), &[4, 1, 0, 2]).await;
    assert_eq!(collected.verify(&[0, 1, 2, 3]), Verdict::Certified);
    assert_eq!(collected.verify(&[0, 1, 2]), Verdict::TooFew);
    assert_matches!(collected.verify(&[0, 1, 2, 2]), Verdict::Wrong(_), "nobody signs twice");

    let only_crashing = network().on_etcdraft().under("fault_model = \"crash\"");
    assert_eq!(Collected::by(&only_crashing, &[3]).await.verify(&[0]), Verdict::Certified);
}

/// The last two have twice the weight of the others, and their signatures do not say that they are theirs.
#[tokio::test]
async fn signatures_that_name_no_consenter_are_not_weighed_by_their_place() {
    let weighted = Network::new(&FIVE).on_etcdraft().under("delta = 1\nheavy = [4, 5]");
    let collected = Collected::by(&weighted, &[3, 0, 4]).await;
    assert_eq!(collected.verify(&[0, 1, 2]), Verdict::Certified);
    assert_eq!(collected.verify(&[0, 1]), Verdict::Certified, "one of them is correct");
    assert_eq!(collected.verify(&[1]), Verdict::TooFew, "though the policy asks for no more");
    assert_eq!(collected.verify(&[1, 1]), Verdict::TooFew, "one signer");
}

#[test]
fn a_signer_that_only_claims_an_orderer_organisation_vouches_for_no_block() {
    let network = Network::new(&FIVE).on_etcdraft().with_impostor(4);
    let verifier = CertificateVerifier::new(&network.config, Arc::new(network.group()));
    let (block, seats) = (network.chain(1, 100).remove(0), ConsenterCounts::of(&network.config));
    let header = Block::decode(block.bare()).unwrap().header.unwrap();
    let signed = |replicas: &[usize]| Metadata::decode(network.certificate(&block, replicas)).unwrap();
    assert_eq!([3, 4].map(|last| verifier.certifies_alone(&header, &signed(&[0, last]), &seats)), [true, false]);
    assert_eq!([3, 4].map(|last| verifier.is_of_quorum(&header, &signed(&[0, 1, 2, last]))), [true, false]);
}

const FIVE: [u16; 5] = [7050, 7051, 7052, 7053, 7054];
