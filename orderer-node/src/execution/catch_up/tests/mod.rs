//! Tests of a node that fetches missing blocks from sources of every kind.
#![allow(clippy::unwrap_used)]

mod just_in_time;
mod sources;
mod takeover;
mod verified_chain;
pub(crate) mod world;

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use block_store::ledger::{Heights, Ledger, LedgerError, Tip};
use block_store::limits::{LEDGER_BACKLOG_BLOCKS_MAX, LEDGER_BACKLOG_BYTES_MAX};
use bytes::Bytes;
use fabric_proto::common::Block;
use fabric_proto::metadata::parse_signatures_slot;
use mod_smart::ReplicaId;
use prost::Message as _;
use rustls_pki_types::CertificateDer;

use self::sources::{InFlight, Manners};
use self::world::{ENTRY_BYTES, NEVER, TIMEOUT, World, channel, entry, long_timeouts, short_timeouts, style, until};
use super::limits::{ASKS_AHEAD_MAX, CatchUpLimits};
use crate::fault::Fault;
use crate::sessions::Caller;

fn heights(ledger: &Ledger) -> Heights {
    Heights { height: ledger.height(), certified: ledger.certified_height() }
}

fn encoded(ledger: &Ledger, number: u64) -> Bytes {
    ledger.read(number).unwrap().unwrap().encoded()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_without_sources_ends_when_another_group_has_brought_its_blocks() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 4, 4);
    let former = world.node(Arc::clone(&ledger), vec![world.source(1, &world.ledger(), Manners::Honest)]);
    assert!(former.start(truth.tip().unwrap()));
    until("its source has failed", || former.catch_up.report().retries > 0).await;
    let present = world.node(ledger, vec![world.source(2, &truth, Manners::Honest)]);
    assert!(present.start(truth.tip().unwrap()));
    former.has_all(4).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_ledger_ten_thousand_blocks_behind_catches_up_from_two_honest_sources_and_a_byzantine_one_in_bounded_memory()
{
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 10_001, 10_001);
    let count = InFlight::new(&ledger);
    let sources = vec![
        world.source(1, &truth, Manners::OtherBody),
        world.source(2, &truth, Manners::Counted(Arc::clone(&count))),
        world.source(3, &truth, Manners::Counted(Arc::clone(&count))),
    ];
    let node = world.node(Arc::clone(&ledger), sources);
    let started = Instant::now();
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(10_001).await;
    println!("10,000 blocks in {:?}, {} bytes in flight at most", started.elapsed(), count.most());
    assert_eq!(heights(&ledger), Heights { height: 10_001, certified: 10_001 });
    world.check(&ledger, &truth, 10_001);
    let report = node.catch_up.report();
    assert_eq!((report.blocks, report.certified, report.retries), (10_000, 10_000, 1));
    assert!(report.channels.is_empty());
    assert_eq!((report.sources[0].name.as_str(), report.sources[0].wrong_bodies), ("replica 1", 1));
    assert!(report.sources[1..].iter().all(|honest| honest.wrong_bodies + honest.silent_bodies == 0), "{report:?}");
    // Links and signatures are read once more and never stored; all else is being verified, or what pipes and buffers
    // hold.
    let beside_bodies = count.read() - 10_000 * ENTRY_BYTES as u64;
    assert!(count.most() < beside_bodies + (512 << 10), "{} bytes in flight", count.most());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_far_away_is_asked_ahead_and_not_without_bound() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 1200, 1200);
    let asks = Arc::new(AtomicU64::new(0));
    let far = world.source(1, &truth, Manners::Far(Arc::clone(&asks)));
    let node = world.node(Arc::clone(&ledger), vec![far]);
    let started = Instant::now();
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(1200).await;
    println!("1,200 blocks from a source 50 ms away in {:?}", started.elapsed());
    world.check(&ledger, &truth, 1200);
    let most = asks.load(Ordering::Relaxed) as usize;
    assert!((2..=ASKS_AHEAD_MAX).contains(&most), "{most} asks waited");
    assert_eq!(node.catch_up.report().retries, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_that_become_large_are_asked_for_again_when_an_answer_is_cut_short() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 200, 0);
    for number in 200..220 {
        world.append(&truth, 0, vec![entry(number, 1 << 20)]);
    }
    world.grow(&truth, 300, 0);
    let count = InFlight::new(&ledger);
    let source = world.source(1, &truth, Manners::Counted(Arc::clone(&count)));
    let node = world.node(Arc::clone(&ledger), vec![source]);
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(300).await;
    world.check(&ledger, &truth, 300);
    let report = node.catch_up.report();
    assert_eq!((report.retries, report.sources[0].garbage), (0, 0), "that is nobody's fault");
    assert!(count.connections().0 <= 3, "{:?}", count.connections());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_channel_whose_blocks_nobody_has_leaves_its_place_to_another() {
    let world = World::new();
    let (truth, longer) = (world.ledger(), world.ledger());
    world.grow(&truth, 4, 4);
    world.grow(&longer, 9, 9);
    // A distant source may be asked again before the next one has answered.
    let limits = CatchUpLimits { channels_at_once: 1, backoff_after_missing_block: Duration::ZERO, ..long_timeouts() };
    let node = world.node_with(world.ledger(), vec![world.source(1, &truth, Manners::Far(Arc::default()))], limits);
    let other = fabric_proto::ChannelId::new("other").unwrap();
    assert!(node.catch_up.start(&other, &world.ledger(), style(0), 0, longer.tip().unwrap()).unwrap());
    until("its source has failed", || node.catch_up.report().retries > 0).await;
    assert!(node.start(truth.tip().unwrap()));
    node.reaches(4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pruned_sources_starve_a_ledger_only_if_no_other_has_the_blocks() {
    let world = World::new();
    let (whole, pruned) = (world.ledger(), world.ledger());
    for ledger in [&whole, &pruned] {
        world.grow(ledger, 30, 30);
    }
    pruned.prune(20, b"").unwrap();
    let source = |replica, ledger| world.source(replica, ledger, Manners::Honest);
    let node = world.node(world.ledger(), vec![source(1, &pruned), source(2, &whole)]);
    assert!(node.start(whole.tip().unwrap()));
    node.has_all(30).await;
    world.check(&node.ledger, &whole, 30);

    let node = world.node(world.ledger(), vec![source(3, &pruned)]);
    assert!(node.start(whole.tip().unwrap()));
    until("the only source lacks block 18", || node.catch_up.is_starved(&channel())).await;
    node.ledger.begin_after(&[0, 19].map(|number| encoded(&pruned, number)), b"").unwrap();
    node.has_all(30).await;
    assert_eq!((node.ledger.certified_height(), node.ledger.tip()), (30, whole.tip()));
}

#[tokio::test(flavor = "multi_thread")]
async fn pruned_sources_give_the_rest_once_an_endpoint_has_given_what_they_lack() {
    let world = World::new();
    let (whole, pruned) = (world.ledger(), world.ledger());
    [&whole, &pruned].into_iter().for_each(|ledger| world.grow(ledger, 30, 30));
    pruned.prune(20, b"").unwrap();
    let node = world.node(world.ledger(), vec![world.source(1, &pruned, Manners::Honest)]);
    assert!(node.catch_up.start(&channel(), &node.ledger, style(0), 4, whole.tip().unwrap()).unwrap());
    until("the source lacks the old blocks", || node.catch_up.is_starved(&channel())).await;
    assert_eq!(node.catch_up.taken_up_at(&channel()), Some(4));
    (1..22).for_each(|number| node.ledger.append(number, encoded(&whole, number)).unwrap());
    node.has_all(30).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_consenter_is_starved_and_damaged_only_until_an_endpoint_has_given_its_blocks() {
    let world = World::new();
    let whole = world.ledger();
    world.grow(&whole, 4, 4);
    let node = world.node(world.ledger(), Vec::new());
    assert!(node.start(whole.tip().unwrap()));
    node.ledger.note_shortfall("its end is lost".to_owned());
    for number in 1..4 {
        assert!(node.catch_up.is_starved(&channel()) && node.ledger.has_shortfall());
        node.ledger.append(number, encoded(&whole, number)).unwrap();
    }
    assert_eq!(node.ledger.damage_report().damage, None);
    node.has_all(4).await;
    assert!(!node.catch_up.is_starved(&channel()));
}

#[tokio::test(flavor = "multi_thread")]
async fn sources_that_are_merely_down_do_not_starve_a_ledger() {
    let world = World::new();
    let truth = world.ledger();
    world.grow(&truth, 3, 3);
    let down = super::BlockSource::new(mod_smart::ReplicaId(1), "down".to_owned(), || {
        Box::pin(async { Err(std::io::ErrorKind::ConnectionRefused.into()) })
    });
    let node = world.node(world.ledger(), vec![down]);
    assert!(node.start(truth.tip().unwrap()));
    until("it tries again", || node.catch_up.report().retries > 0).await;
    assert!(!node.catch_up.is_starved(&channel()));
}

#[tokio::test(flavor = "multi_thread")]
async fn sources_that_have_not_joined_count_only_after_a_long_time_and_never_starve_a_ledger() {
    let world = World::new();
    let (truth, other) = (world.ledger(), fabric_proto::ChannelId::new("other").unwrap());
    world.grow(&truth, 3, 3);
    for (replica, answer_timeout_max) in [(1, NEVER), (2, Duration::ZERO)] {
        let limits = CatchUpLimits { answer_timeout_max, ..long_timeouts() };
        let node = world.node_with(world.ledger(), vec![world.source(replica, &truth, Manners::Honest)], limits);
        assert!(node.catch_up.start(&other, &node.ledger, style(0), 0, truth.tip().unwrap()).unwrap());
        until("it has been refused twice", || node.catch_up.report().retries > 1).await;
        assert_eq!(node.catch_up.is_refused(&other), answer_timeout_max.is_zero());
        assert!(!node.catch_up.is_starved(&other));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_are_closed_in_good_order() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 300, 300);
    let count = InFlight::new(&ledger);
    let counted = |replica| world.source(replica, &truth, Manners::Counted(Arc::clone(&count)));
    let node = world.node(Arc::clone(&ledger), vec![counted(1), counted(2)]);
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(300).await;
    until("all are closed", || count.connections().0 == count.connections().1).await;
    assert!(count.connections().0 >= 2, "both were asked");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_came_before_a_connection_broke_is_stored() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 7, 7);
    let node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::Closes)]);
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(7).await;
    assert_eq!(node.catch_up.report().retries, 2, "three blocks each time");
}

/// Each malicious source is asked first; all others are honest.
async fn with_byzantine_source(
    manners: Manners,
    held_against_it: impl Fn(&frontend_shim::links::counters::NodeCounters) -> u64,
) {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 300, 300);
    world.grow(&ledger, 1, 1);
    let sources = vec![world.source(1, &truth, manners.clone()), world.source(2, &truth, Manners::Honest)];
    let limits = if matches!(manners, Manners::Silent) { short_timeouts() } else { long_timeouts() };
    let node = world.node_with(Arc::clone(&ledger), sources, limits);
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(300).await;
    world.check(&ledger, &truth, 300);
    let report = node.catch_up.report();
    assert!(held_against_it(&report.sources[0]) > 0, "{manners:?}: {report:?}");
    let honest = &report.sources[1];
    assert_eq!(honest.wrong_bodies + honest.wrong_headers + honest.wrong_signatures + honest.garbage, 0, "{report:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forged_block_costs_a_retry_and_its_sender_is_named() {
    with_byzantine_source(Manners::OtherBody, |byzantine| byzantine.wrong_bodies).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_that_hashes_right_and_is_padded_is_refused() {
    with_byzantine_source(Manners::PaddedBody, |byzantine| byzantine.wrong_bodies).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_chain_is_noticed_at_its_first_header() {
    with_byzantine_source(Manners::OtherChain, |byzantine| byzantine.wrong_headers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_source_is_left_for_another() {
    with_byzantine_source(Manners::Silent, |byzantine| byzantine.silent_bodies).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_and_blocks_that_were_not_asked_for_are_held_against_their_sender() {
    with_byzantine_source(Manners::Garbage, |byzantine| byzantine.garbage).await;
    with_byzantine_source(Manners::OutOfOrder, |byzantine| byzantine.garbage).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_signature_set_is_named_and_the_block_is_taken_without_it() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 20, 20);
    let node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::OtherSignature)]);
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(20).await;
    assert_eq!(heights(&ledger), Heights { height: 20, certified: 1 });
    assert_eq!(node.catch_up.report().sources[0].wrong_signatures, 19);
}

/// On a channel whose policy asks for one signature, a source can make such certificates alone.
#[tokio::test(flavor = "multi_thread")]
async fn no_certificate_makes_a_node_store_another_last_config_block_than_the_one_it_knows() {
    for taken_up_at in [0, 8] {
        let world = World::new();
        let (truth, ledger) = (world.ledger(), world.ledger());
        world.grow(&truth, 4, 4);
        world.append(&truth, 999_999, vec![entry(4, 10)]);
        world.certify(&truth, 4, &[1, 2, 3]);
        world.grow(&truth, 9, 9);
        let node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::Honest)]);
        let tip = truth.tip().unwrap();
        assert!(node.catch_up.start(&channel(), &ledger, style(0), taken_up_at, tip).unwrap());
        node.has_all(9).await;
        for number in 1..9 {
            let block = Block::decode(encoded(&ledger, number)).unwrap();
            assert_eq!(fabric_proto::metadata::last_config_index(&block).unwrap(), 0, "block {number}");
        }
        assert_eq!(heights(&ledger).certified, 4, "others will sign block 4 as it is");
        assert_eq!(node.catch_up.report().sources[0].wrong_signatures, 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_sources_and_broken_connections_cost_time_and_nothing_else() {
    for manners in [Manners::Slow, Manners::Closes] {
        let world = World::new();
        let (truth, ledger) = (world.ledger(), world.ledger());
        world.grow(&truth, 200, 200);
        let count = InFlight::new(&ledger);
        let honest = world.source(2, &truth, Manners::Counted(Arc::clone(&count)));
        let node =
            world.node_with(Arc::clone(&ledger), vec![world.source(1, &truth, manners), honest], short_timeouts());
        assert!(node.start(truth.tip().unwrap()));
        until("the honest one has given most blocks", || count.read() > 100 * ENTRY_BYTES as u64).await;
        node.has_all(200).await;
        assert!(node.catch_up.report().retries > 0);
        assert_eq!(node.catch_up.report().sources[0].wrong_bodies, 0, "that is no lie");
    }
}

/// If new blocks had to be fetched too, a catch-up that is slower than the group would never end.
#[tokio::test]
async fn what_is_cut_meanwhile_waits_and_follows_when_nothing_is_missing() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 120, 100);
    let tip = Tip { number: 99, header_hash: truth.read(99).unwrap().unwrap().header.hash() };
    let mut node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::Honest)]);
    assert!(ledger.expect(tip).unwrap(), "from now on, blocks after the tip wait");
    for number in 100..120 {
        ledger.append(number, encoded(&truth, number)).unwrap();
        ledger.append(number, encoded(&truth, number)).unwrap();
    }
    assert_eq!(ledger.height(), 1);
    assert_matches!(ledger.append(130, encoded(&truth, 119)), Err(LedgerError::WrongNumber { .. }));
    assert!(node.start(tip));
    // The runtime has one thread, so the fetch cannot have ended.
    assert!(node.start(tip), "again, while it is in progress");
    node.has_all(120).await;
    world.check(&ledger, &truth, 120);
    assert_eq!(ledger.missing(), None);
    assert!(!node.start(tip), "it is here now");
    assert_eq!(node.catch_up.report().blocks, 99, "what waited was not fetched");
    world.grow(&truth, 121, 0);
    ledger.append(120, encoded(&truth, 120)).unwrap();
    assert!(node.fault.try_recv().is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn however_much_waits_only_what_is_missing_is_fetched() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    let most = LEDGER_BACKLOG_BLOCKS_MAX as u64;
    world.grow(&truth, 10, 10);
    let tip = truth.tip().unwrap();
    assert!(ledger.expect(tip).unwrap());
    world.grow(&truth, 10 + most + 5, 0);
    for number in 10..truth.height() {
        ledger.append(number, encoded(&truth, number)).unwrap();
    }
    let large = truth.height();
    for number in large..large + 6 {
        world.append(&truth, 0, vec![entry(number, LEDGER_BACKLOG_BYTES_MAX / 4)]);
        ledger.append(number, encoded(&truth, number)).unwrap();
    }
    assert_eq!(ledger.missing().unwrap().tip, tip);
    let node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::Honest)]);
    assert!(node.start(tip), "an older tip changes nothing");
    node.has_all(large + 6).await;
    world.check(&ledger, &truth, large + 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_that_are_not_certified_anywhere_come_with_the_chain_and_get_our_signature() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 50, 30);
    let node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::Honest)]);
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(50).await;
    assert_eq!(heights(&ledger), Heights { height: 50, certified: 30 });
    let verifier = fabric_channel::BlockVerifier::new(&world.config);
    let stored = ledger.read(40).unwrap().unwrap();
    let block = Block::decode(stored.encoded()).unwrap();
    let slot0 = parse_signatures_slot(block.metadata.as_ref().unwrap()).unwrap();
    let [signature] = &slot0.signatures[..] else { panic!("ours alone") };
    let signer = verifier.verify_signature(&stored.header.der(), &slot0.value, signature).unwrap();
    assert_eq!(verifier.signer_of(&signer), Some(1));
    let report = node.catch_up.report();
    assert_eq!((report.certified, report.sources[0].wrong_signatures), (29, 0), "too few is no lie");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_config_block_on_the_way_governs_what_follows() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 5, 5);
    let genesis = Block::decode(world.genesis.clone()).unwrap();
    world.append(&truth, 5, genesis.data.unwrap().data);
    for number in 6..10 {
        world.append(&truth, 5, vec![entry(number, 10)]);
    }
    for number in 5..8 {
        world.certify(&truth, number, &[1, 2, 3]);
    }
    let node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::Honest)]);
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(10).await;
    assert_eq!(heights(&ledger), Heights { height: 10, certified: 8 });
    assert_eq!(node.catch_up.report().sources[0].wrong_signatures, 0);
    for number in 1..10 {
        let block = Block::decode(encoded(&ledger, number)).unwrap();
        let last_config = fabric_proto::metadata::last_config_index(&block).unwrap();
        assert_eq!(last_config, if number < 5 { 0 } else { 5 }, "block {number}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_judged_before_a_config_block_was_stored_are_judged_again() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    let genesis = Block::decode(world.genesis.clone()).unwrap();
    let mut last_config = 0;
    for number in 1..150 {
        let is_config = number % 20 == 7;
        let data = if is_config { genesis.data.clone().unwrap().data } else { vec![entry(number, 100)] };
        last_config = if is_config { number } else { last_config };
        world.append(&truth, last_config, data);
    }
    let node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::Honest)]);
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(150).await;
    // Without a certificate, what a block says of its configuration is our own conclusion.
    for number in 1..150 {
        let last_config = |ledger| {
            fabric_proto::metadata::last_config_index(&Block::decode(encoded(ledger, number)).unwrap()).unwrap()
        };
        assert_eq!(last_config(&*ledger), last_config(&*truth), "block {number}");
    }
    assert_eq!(node.catch_up.report().sources[0].wrong_signatures, 0);
}

/// The runtime has one thread, so the fetch cannot run to its end while the test is held up.
#[tokio::test]
async fn a_crash_in_the_middle_resumes_where_it_was() {
    let world = World::new();
    let truth = world.ledger();
    world.grow(&truth, 3000, 3000);
    let ledger = world.ledger();
    let count = InFlight::new(&ledger);
    let sources = || vec![world.source(2, &truth, Manners::Honest)];
    let node = world.node(Arc::clone(&ledger), sources());
    assert!(node.start(truth.tip().unwrap()));
    node.reaches(700).await;
    drop((node, ledger, count));
    // The tasks release the ledger only once they notice the stop.
    let deadline = std::time::Instant::now() + Duration::from_secs(120);
    let reopened = loop {
        match Ledger::open(&world.folder_of(1)) {
            Ok(ledger) => break Arc::new(ledger),
            Err(LedgerError::InUse { .. }) if std::time::Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            Err(error) => panic!("{error}"),
        }
    };
    let before = reopened.height();
    assert!((700..3000).contains(&before), "{before}");
    let node = world.node(Arc::clone(&reopened), sources());
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(3000).await;
    world.check(&reopened, &truth, 3000);
    assert_eq!(node.catch_up.report().blocks, 3000 - before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_lags_is_asked_again_when_it_has_caught_up() {
    let world = World::new();
    let (truth, lagging, ledger) = (world.ledger(), world.ledger(), world.ledger());
    world.grow(&truth, 40, 40);
    let node = world.node(Arc::clone(&ledger), vec![world.source(1, &lagging, Manners::Honest)]);
    assert!(node.start(truth.tip().unwrap()));
    until("it was asked in vain", || node.catch_up.report().retries > 0).await;
    assert_eq!(ledger.height(), 1);
    for number in 1..40 {
        lagging.append(number, encoded(&truth, number)).unwrap();
    }
    node.has_all(40).await;
    let report = node.catch_up.report();
    assert_eq!(report.sources[0].wrong_headers + report.sources[0].silent_bodies, 0, "that is no lie");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ledger_of_another_history_is_a_fault_of_this_node() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 20, 20);
    world.append(&ledger, 0, vec![entry(77, 10)]);
    let mut node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::Honest)]);
    assert!(node.start(truth.tip().unwrap()));
    let fault = tokio::time::timeout(TIMEOUT, node.fault.recv()).await.unwrap().unwrap();
    assert_matches!(fault, Fault::Diverged { number: 1, .. }, "{fault}");
    let first = Tip { number: 1, header_hash: truth.read(1).unwrap().unwrap().header.hash() };
    let refused = node.catch_up.start(&channel(), &ledger, style(0), 0, first);
    assert_matches!(refused, Err(Fault::Ledger(LedgerError::Fork { number: 1 })));
}

/// A wrong first block was joined, and nothing here could tell before the others' chain came.
#[tokio::test(flavor = "multi_thread")]
async fn a_channel_of_another_history_can_be_given_up_alone() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 20, 20);
    world.append(&ledger, 0, vec![entry(77, 10)]);
    let mut node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::Honest)]);
    let (refused, mut refusal) = tokio::sync::mpsc::channel(1);
    let refuse = move |fault| {
        refused.try_send(fault).unwrap();
        Ok(())
    };
    let tip = truth.tip().unwrap();
    assert!(node.catch_up.start_or_refuse(&channel(), &ledger, style(0), 0, tip, refuse).unwrap());
    let fault = tokio::time::timeout(TIMEOUT, refusal.recv()).await.unwrap().unwrap();
    assert_matches!(fault, Fault::Diverged { number: 1, .. }, "{fault}");
    until("the fetch ends", || node.catch_up.report().channels.is_empty()).await;
    assert!(node.fault.try_recv().is_err(), "the node goes on");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_consenters_may_read() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 20, 20);
    let stranger = rcgen::generate_simple_self_signed(vec!["stranger".to_owned()]).unwrap();
    let caller = Caller::Tls(CertificateDer::from(stranger.cert.der().to_vec()));
    let refusing = sources::source(1, world.host(1, &truth), caller, Manners::Honest);
    let limits = CatchUpLimits { backoff_after_silence: NEVER, ..long_timeouts() };
    let node = world.node_with(Arc::clone(&ledger), vec![refusing, world.source(2, &truth, Manners::Honest)], limits);
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(20).await;
    assert_eq!(node.catch_up.report().sources[0].refused, 1);
}

/// The clock is paused, so only the silent source is late.
#[tokio::test(start_paused = true)]
async fn later_blocks_are_taken_from_whoever_has_them_if_a_peer_would_take_them_and_no_others() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&ledger, 20, 20);
    // The newest blocks are not certified at the sources.
    world.grow(&truth, 200, 150);
    let sources = vec![
        world.source(1, &truth, Manners::OtherBody),
        world.source(2, &truth, Manners::Silent),
        world.source(3, &truth, Manners::Honest),
    ];
    let node = world.node_with(Arc::clone(&ledger), sources, short_timeouts());
    let heard = node.catch_up.sync_tips(&channel(), &ledger).await;
    assert_eq!(heights(&ledger), Heights { height: 150, certified: 150 });
    world.check(&ledger, &truth, 150);
    assert_eq!(heard.members, [ReplicaId(1), ReplicaId(3)].into_iter().collect());
    assert!(heard.silent.len() == 1 && heard.silent[0].starts_with("replica 2: no answer"), "{:?}", heard.silent);
    assert!(heard.configs.is_empty() && ledger.missing().is_none());
    let blamed: Vec<u64> = node.catch_up.report().sources.iter().map(|source| source.wrong_signatures).collect();
    assert_eq!(blamed, [1, 0, 0], "too few is no lie");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_slow_to_connect_is_heard_before_a_takeover() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 4, 4);
    let member = Arc::new(world.source(1, &truth, Manners::Honest));
    let distant = super::BlockSource::new(ReplicaId(1), "distant".to_owned(), move || {
        let member = Arc::clone(&member);
        Box::pin(async move {
            tokio::time::sleep(Duration::from_secs(6)).await;
            member.dial().await
        })
    });
    let node = world.node_with(Arc::clone(&ledger), vec![distant], short_timeouts());
    assert_eq!(node.catch_up.sync_tips(&channel(), &ledger).await.silent, [""; 0]);
    assert_eq!(ledger.height(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_others_made_is_stored_without_the_signatures_that_a_source_has_added() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 4, 4);
    let node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::OneSignatureMore)]);
    assert!(node.catch_up.start(&channel(), &ledger, style(0), 3, truth.tip().unwrap()).unwrap());
    node.has_all(4).await;
    let slot0 = |ledger| parse_signatures_slot(&Block::decode(encoded(ledger, 2)).unwrap().metadata.unwrap()).unwrap();
    assert_eq!(slot0(&ledger), slot0(&truth));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_others_made_before_the_group_took_the_channel_up_is_certified_if_a_peer_would_take_it() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    // None of the others has certified what came after.
    world.grow(&truth, 100, 60);
    let node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::Honest)]);
    let tip = truth.tip().unwrap();
    assert!(node.catch_up.start(&channel(), &ledger, style(0), 59, tip).unwrap());
    node.has_all(100).await;
    assert_eq!(heights(&ledger), Heights { height: 100, certified: 60 });
    world.check(&ledger, &truth, 100);
    assert_eq!(node.catch_up.report().sources[0].wrong_signatures, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_others_made_is_signed_over_their_value_although_it_comes_with_false_signatures() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 4, 4);
    let node = world.node(Arc::clone(&ledger), vec![world.source(1, &truth, Manners::OtherSignature)]);
    assert!(node.catch_up.start(&channel(), &ledger, style(0), 3, truth.tip().unwrap()).unwrap());
    node.has_all(4).await;
    assert_eq!(value(&ledger, 2), value(&truth, 2));
}

/// A returning node must sign the same value as the others, or no later block is certified while one member is silent.
#[tokio::test(flavor = "multi_thread")]
async fn a_block_without_a_certificate_is_signed_over_what_its_makers_signed_whoever_lies_about_it() {
    let world = World::new();
    let (truth, lie, ledger) = (world.ledger(), world.ledger(), world.ledger());
    for number in 1..100 {
        world.append_of_instance(&truth, 0, vec![entry(number, 10)], 3 * number);
        world.append_of_instance(&lie, 0, vec![entry(number, 10)], 7);
    }
    let sources = vec![
        world.source(1, &lie, Manners::Honest),
        world.source(2, &truth, Manners::Honest),
        world.source(3, &truth, Manners::Honest),
    ];
    let node = world.node(Arc::clone(&ledger), sources);
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(100).await;
    for number in 1..100 {
        assert_eq!(value(&ledger, number), value(&truth, number), "block {number}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_have_pruned_older_blocks_outvote_a_byzantine_source_on_the_newer_ones() {
    let world = World::new();
    let (pruned, lie, ledger) = (world.ledger(), world.ledger(), world.ledger());
    for number in 1..30 {
        world.append_of_instance(&pruned, 0, vec![entry(number, 10)], 3 * number);
        world.append_of_instance(&lie, 0, vec![entry(number, 10)], 7);
    }
    (1..=20).for_each(|number| world.certify(&pruned, number, &[1, 2, 3]));
    pruned.prune(20, b"").unwrap();
    let sources = [(1, &lie), (2, &pruned), (3, &pruned)].map(|(at, it)| world.source(at, it, Manners::Honest));
    let node = world.node(Arc::clone(&ledger), sources.into());
    assert!(node.start(lie.tip().unwrap()));
    node.has_all(30).await;
    for number in 20..30 {
        assert_eq!(value(&ledger, number), value(&pruned, number), "block {number}");
    }
}

fn value(ledger: &Ledger, number: u64) -> Bytes {
    let block = Block::decode(encoded(ledger, number)).unwrap();
    parse_signatures_slot(block.metadata.as_ref().unwrap()).unwrap().value
}
