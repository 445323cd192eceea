//! Everything that is sent is ordered once, into the same blocks on all nodes.

use std::path::Path;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use block_store::certificate::time::{BlockTime, Reading};
use bytes::Bytes;
use fabric_proto::common::{Block, MetadataSignature};
use fabric_proto::metadata::{SignerHeader, parse_signatures_slot, signature_preimage, signatures_slot};
use frontend_shim::identity::local_msp::LocalMsp;
use futures::future::try_join_all;
use integration::administration::channel;
use integration::client::{blocks, broadcast, key_of, occurrences};
use integration::material::{self, Cutting, ORDERER_MSP_ID};
use integration::network::Network;
use integration::site::STEP_TIMEOUT;
use orderer_node::client::{DeliverClient, Seek};
use prost::Message as _;
use tokio::time::timeout;

use super::chains::chain_with;

/// Each envelope goes to two of the four frontends.
#[tokio::test(flavor = "multi_thread")]
async fn what_is_sent_through_two_frontends_is_ordered_once_and_alike_on_all_nodes() {
    let network = Network::start(&Cutting::default()).await.unwrap();
    let ids = network.ids();
    let envelopes: Vec<Bytes> = (0..ENVELOPES).map(|_| network.user().transaction_of_size(200)).collect();

    let sending = ids.iter().enumerate().map(|(at, &id)| {
        let is_ours = move |number: &usize| number % ids_len() == at || (number + 1) % ids_len() == at;
        let share: Vec<Bytes> = (0..ENVELOPES).filter(is_ours).map(|number| envelopes[number].clone()).collect();
        assert_eq!(share.len(), ENVELOPES / 2);
        let endpoint = network.endpoint(id).unwrap();
        async move { broadcast(&endpoint, share).await }
    });
    try_join_all(sending).await.unwrap();

    let chain = chain_with(&network, &ids, ENVELOPES).await;
    let found = occurrences(&chain);
    assert_eq!(found.len(), ENVELOPES, "envelopes in {} blocks", chain.len());
    for envelope in &envelopes {
        assert_eq!(found.get(&key_of(envelope)), Some(&1), "each envelope is in the chain once");
    }
    for block in &chain {
        assert!(block.signers.len() >= 3, "block {} has the signatures of {:?}", block.number, block.signers);
    }
    let served = blocks(&network.endpoint(4).unwrap(), network.user(), chain.len() as u64 + 1).await.unwrap();
    let has_time = |block: &&Vec<u8>| BlockTime::unverified(&signatures(&Block::decode(&block[..]).unwrap())).is_some();
    let timed = served.iter().filter(has_time).count();
    println!("{timed} of {} blocks have a time", chain.len());
    assert!(timed > 0, "nodes read their clocks under load too");
}

/// Node 4 is down at first, so every certificate is that of the other three.
#[tokio::test(flavor = "multi_thread")]
async fn a_block_has_a_time_between_sending_and_delivery_that_no_false_or_late_clock_moves() {
    let mut network = Network::prepare(&Cutting { message_count_max: 1, ..Cutting::default() }).await.unwrap();
    (1..=3).for_each(|id| network.start_node(id).unwrap());
    network.wait_until_open().await.unwrap();
    let (endpoint, folder) = (network.endpoint(1).unwrap(), tempfile::tempdir().unwrap());
    let genesis = folder.path().join("0.block");
    std::fs::write(&genesis, network.genesis()).unwrap();
    let verify = || channel(&["verify", text(folder.path()), "--genesis", text(&genesis)]).unwrap();
    let connection = endpoint.connect().await.unwrap();
    let mut stream = DeliverClient::open(&connection, network.user(), Seek::from(1)).await.unwrap();
    let mut last = None;
    let (since, mut height, mut in_a_row) = (Instant::now(), 1_u64, 0);
    while in_a_row < TIMED_BLOCKS {
        let sent = now();
        broadcast(&endpoint, [network.user().transaction_of_size(200)]).await.unwrap();
        let block = timeout(STEP_TIMEOUT, stream.next()).await.unwrap().unwrap().unwrap();
        let span = sent..=now();
        let file = folder.path().join(format!("{height}.block"));
        std::fs::write(&file, block.encode_to_vec()).unwrap();
        height += 1;
        // A node that was held up leaves its clock out for a while.
        if BlockTime::unverified(&signatures(&block)).is_none() {
            assert!(since.elapsed() < STEP_TIMEOUT, "no {TIMED_BLOCKS} blocks in a row have a time");
            in_a_row = 0;
            continue;
        }
        in_a_row += 1;
        let inspected = channel(&["inspect", text(&file)]).unwrap();
        let (time, rest) = printed_time(&inspected, "  time ");
        assert!(span.contains(&time) && rest.ends_with("(not verified)"), "{span:?}\n{inspected}");
        assert!(rest.starts_with("the median of 3 clocks that span "), "{inspected}");
        assert_eq!(printed_time(&verify(), "its time ").0, time);
        last = Some((block, file, span));
    }

    // Node 4 turns malicious: it signs with a clock that is far off, and serves the signatures that it likes.
    let (block, file, span) = last.unwrap();
    let honest = signatures(&block);
    let serve = |signatures: Vec<MetadataSignature>| {
        let mut block = block.clone();
        let metadata = block.metadata.as_mut().unwrap();
        metadata.metadata[0] = signatures_slot(parse_signatures_slot(metadata).unwrap().value, signatures);
        std::fs::write(&file, block.encode_to_vec()).unwrap();
        verify()
    };
    for clock in [0, u64::MAX] {
        let [own, again, forged] = [4, 4, 3].map(|consenter| signed_by_4(&block, consenter, Reading(clock)));
        let verified = serve([&[own.clone(), again, forged, own], &honest[..2]].concat());
        let (time, rest) = printed_time(&verified, "its time ");
        assert!(span.contains(&time) && rest.starts_with("the median of 3 clocks"), "{span:?}\n{verified}");
        channel(&["inspect", text(&file)]).unwrap();
    }

    // Node 4 is correct, and signs these blocks when it catches up.
    network.start_node(4).unwrap();
    network.wait_for_height(4, height).await.unwrap();
    network.wait_until_open().await.unwrap();
    for block in &blocks(&network.endpoint(4).unwrap(), network.user(), height).await.unwrap()[1..] {
        let signatures = signatures(&Block::decode(&block[..]).unwrap());
        assert!(signatures.iter().filter_map(Reading::of).all(|clock| clock <= *span.end()), "a late clock");
    }
}

fn signatures(block: &Block) -> Vec<MetadataSignature> {
    parse_signatures_slot(block.metadata.as_ref().unwrap()).unwrap().signatures
}

/// A signature with the key of node 4, in the name of this consenter.
fn signed_by_4(block: &Block, consenter: u32, clock: Reading) -> MetadataSignature {
    let msp = LocalMsp::load(&material::orderer(4).join("msp"), ORDERER_MSP_ID).unwrap();
    let header = SignerHeader::from_identifier(consenter, clock.into_nonce(Default::default()));
    let value = parse_signatures_slot(block.metadata.as_ref().unwrap()).unwrap().value;
    let signature = msp.identity().sign(&signature_preimage(&value, &header, &block.header.as_ref().unwrap().der()));
    header.into_signature(signature.into())
}

/// The time in the line with this label, and what follows it.
fn printed_time(report: &str, label: &str) -> (Reading, String) {
    let line = report.lines().find_map(|line| line.strip_prefix(label)?.trim().split_once(", "));
    let (time, rest) = line.unwrap_or_else(|| panic!("no time in\n{report}"));
    let time: prost_types::Timestamp = time.parse().unwrap();
    (reading(time.try_into().unwrap()), rest.to_owned())
}

fn now() -> Reading {
    reading(SystemTime::now())
}

fn reading(time: SystemTime) -> Reading {
    Reading(time.duration_since(UNIX_EPOCH).unwrap().as_millis() as u64)
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

const TIMED_BLOCKS: u64 = 5;

const ENVELOPES: usize = 2000;

const fn ids_len() -> usize {
    integration::material::ORDERERS as usize
}
