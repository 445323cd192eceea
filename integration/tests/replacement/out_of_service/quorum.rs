//! A node of a channel of type etcdraft loses its quorum.

use std::assert_matches;
use std::time::Instant;

use integration::client::serving::is_checked_at_every_step;
use integration::site::STEP_TIMEOUT;
use replica_host::tls::identity::load_certificates;
use tokio::time::timeout;

use super::{ELECTION_TIMEOUT, UNAVAILABLE, end_of};
use crate::orderers::Orderers;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_quorum_ends_strict_streams_and_refuses_envelopes_until_the_quorum_is_back() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis(&[1, 2, 3, 4]);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(2, 5).await;
    let height = orderers.check_chain(&sent).await;
    let strict = orderers.read(2, &orderers.user, height).await;
    let mut lenient = orderers.read(2, &orderers.user.clone().best_effort(), height).await;

    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    orderers.kill(1);
    // Its connections stay open, as when a network is cut.
    orderers.process(3).pause().unwrap();
    let (read, status) = end_of(strict).await;
    assert_eq!(status, UNAVAILABLE);
    assert_eq!(orderers.info(2).await["height"], height + read as u64);
    assert!(read == 0 || is_checked_at_every_step(), "the channel is idle");
    orderers.wait_for_log(2, &format!("nodes have answered within {ELECTION_TIMEOUT:?}")).await;
    orderers.wait_for_reason(2, "no quorum of its consenters answers").await;
    assert_eq!(end_of(orderers.read(2, &orderers.user, 0).await).await, (0, UNAVAILABLE.to_owned()));
    orderers.assert_sends_away(2, "no quorum").await;
    let of_consenter = load_certificates(&orderers.keys.orderer(1).join("tls/server.crt")).unwrap();
    let mut consenter = orderers.read(2, &orderers.user.clone().bound_to(&of_consenter[0]), 0).await;
    assert!(
        timeout(STEP_TIMEOUT, consenter.next()).await.unwrap().unwrap().is_some(),
        "a consenter that lacks blocks may be what the quorum needs"
    );

    orderers.process(3).resume().unwrap();
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain_at(&[2, 3, 4], &sent).await;
    assert_eq!(timeout(STEP_TIMEOUT, lenient.next()).await.unwrap().unwrap().unwrap().header.unwrap().number, height);
}

/// With one node gone, any other that stalls for the election timeout costs the quorum.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: idle-machine"]
async fn a_strict_stream_outlasts_one_node_and_ends_an_election_timeout_after_the_second() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis(&[1, 2, 3, 4]);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let height = orderers.check_chain(&orderers.order(2, 5).await).await;
    let mut strict = orderers.read(2, &orderers.user, height).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    orderers.kill(1);
    let killed = Instant::now();
    while let Ok(next) = timeout(ELECTION_TIMEOUT * 3 / 2, strict.next()).await {
        assert!(killed.elapsed() < 5 * STEP_TIMEOUT, "the blocks should come to an end");
        assert_matches!(next, Ok(Some(_)), "the stream should go on waiting");
    }

    orderers.process(3).pause().unwrap();
    let since = Instant::now();
    assert_eq!(end_of(strict).await.1, UNAVAILABLE);
    let took = since.elapsed();
    assert!(took > ELECTION_TIMEOUT / 4 && took < ELECTION_TIMEOUT * 4, "{took:?}");
    orderers.process(3).resume().unwrap();
}
