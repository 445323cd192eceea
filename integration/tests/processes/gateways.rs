//! Clients that send each envelope to all nodes over lasting connections (docs/internals/dispatch.md).

use std::collections::BTreeMap;

use bytes::Bytes;
use fabric_proto::common::Status;
use integration::client::{Key, Load, LoadPlan, key_of, occurrences};
use integration::material::Cutting;
use integration::network::Network;
use integration::site::{NodeId, Site, section, wait_until};
use orderer_node::client::BroadcastClient;

use super::chains::{chain_after, chain_with};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn what_is_sent_to_all_is_submitted_once_and_survives_the_death_of_the_leader() {
    let mut network = Network::start(&Cutting::default()).await.unwrap();
    let plan = LoadPlan { rate_per_s: 100, data_bytes: 200 };
    let load = Load::default().with_gateway(&network, &ALL, plan).unwrap();
    is_submitted_once(&network, &load, &ALL).await;

    let killed = leader(&network).await;
    network.kill(killed).unwrap();
    let left = network.running();
    is_submitted_once(&network, &load, &left).await;
    let is_replaced = async || Ok(NodeId::from(network.ordering(left[0]).await?.leader) + 1 != killed);
    wait_until("a living node leads", is_replaced).await.unwrap();
    let outcome = load.stop().await.unwrap();
    outcome.check(&chain_after(&network, &left, &outcome).await).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn large_envelopes_that_are_sent_to_all_are_ordered_from_abridged_requests() {
    let network = with_lasting_leader().await;
    let mut gateway = Gateway::connect(&network).await;
    for data_bytes in [100 << 10, 1200 << 10] {
        let before = restored(&network).await;
        let is_abridged = async || {
            gateway.send(&ALL, data_bytes).await;
            Ok(restored(&network).await > before)
        };
        wait_until("a follower restores an envelope", is_abridged).await.unwrap();
    }
    gateway.assert_ordered_once().await;
    for id in ALL {
        assert_eq!(network.ordering(id).await.unwrap().requests_refused, 0, "a restored request fits its seal");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_sent_to_all_is_still_served_when_it_sends_to_one_follower() {
    let network = with_lasting_leader().await;
    let mut gateway = Gateway::connect(&network).await;
    let follower = leader(&network).await % 4 + 1;
    // Only the envelope of a learnt client waits without being forwarded.
    let has_waited_in_vain = async || {
        for _ in 0..10 {
            gateway.send(&ALL, 200).await;
        }
        let before = network.frontend(follower).await?;
        gateway.send(&[follower], 200).await;
        let after = network.frontend(follower).await?;
        Ok(after.envelopes_overdue > before.envelopes_overdue
            && after.envelopes_forwarded == before.envelopes_forwarded)
    };
    wait_until("an envelope waits for a copy that does not come", has_waited_in_vain).await.unwrap();

    let before = network.frontend(follower).await.unwrap();
    for _ in 0..20 {
        gateway.send(&[follower], 200).await;
    }
    let after = network.frontend(follower).await.unwrap();
    // A forwarded envelope is overdue whenever the machine stalls.
    let forwarded = after.envelopes_forwarded - before.envelopes_forwarded;
    let overdue = (after.envelopes_overdue - before.envelopes_overdue).saturating_sub(forwarded);
    assert!(overdue <= 10, "the old habit is forgotten, yet {overdue} of 20 envelopes waited in vain");
    gateway.assert_ordered_once().await;
}

/// The formats demand four digests: for the signature, for duplicates, for the request and for the block.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_hashes_each_byte_four_times_whichever_copy_comes_first() {
    const DATA_BYTES: usize = 30 << 10;
    let network = with_lasting_leader().await;
    let mut gateway = Gateway::connect(&network).await;
    let leader = leader(&network).await;
    let follower = leader % 4 + 1;
    for waves in [&[&ALL[..]][..], &[&[follower]], &[&[leader], &ALL]] {
        // The first envelopes of a connection are submitted more than once, and so are those that a stall delays.
        let is_frugal = async || {
            let before = hashed_bytes(&network).await;
            for _ in 0..10 {
                gateway.send_in_waves(waves, DATA_BYTES).await;
            }
            gateway.assert_ordered_once().await;
            let hashed = hashed_bytes(&network).await.into_iter().zip(before).map(|(after, before)| after - before);
            let passes = Vec::from_iter(hashed.map(|bytes| bytes / (10 * DATA_BYTES as u64)));
            println!("sent to {waves:?}: {passes:?}");
            // A debug assertion of the block cutter computes one of them again.
            Ok(passes == [4 + u64::from(cfg!(debug_assertions)); 4])
        };
        wait_until("each node hashes a byte four times", is_frugal).await.unwrap();
    }
}

async fn hashed_bytes(site: &Site) -> Vec<u64> {
    let mut hashed = Vec::new();
    for id in ALL {
        hashed.push(section(&site.status(id).await.unwrap(), "hashed_bytes").unwrap().as_u64().unwrap());
    }
    hashed
}

/// A network in which followers stay followers, also when the machine stalls.
async fn with_lasting_leader() -> Network {
    let mut network = Network::prepare(&Cutting::default()).await.unwrap();
    for id in ALL {
        network.set_at(id, "BFT.Ordering.DecisionTime", "10s").unwrap();
    }
    network.start_all().unwrap();
    network.wait_until_open().await.unwrap();
    // The admission of a node that has started late changes the leader.
    for id in ALL {
        wait_until("the node votes", async || Ok(!network.ordering(id).await?.is_silent)).await.unwrap();
    }
    network
}

/// Waits for a stretch of the load in which the followers leave the envelopes to the leader. The first envelopes of a
/// connection do not count, and a stalled machine may spoil any stretch.
async fn is_submitted_once(site: &Site, load: &Load, ids: &[NodeId]) {
    let is_shared = async || {
        let (before, first) = (Counts::of(site, ids).await, load.acknowledged());
        load.wait_for_more(60).await?;
        // On a machine that is too slow for the load, a backlog would make every later envelope overdue.
        load.paused(site.wait_until_quiet(ids)).await?;
        let (envelopes, after) = ((load.acknowledged() - first) as u64, Counts::of(site, ids).await);
        let sharing = after.shared.iter().zip(&before.shared).filter(|(now, then)| **now - **then >= envelopes / 2);
        // Without sharing, each follower adds one copy of every envelope.
        Ok(sharing.count() >= ids.len() - 1 && after.copies - before.copies <= envelopes / 4)
    };
    wait_until("followers share the requests of the leader", is_shared).await.unwrap();
}

struct Counts {
    /// By node.
    shared: Vec<u64>,
    /// Envelopes that were ordered again, or forwarded.
    copies: u64,
}

impl Counts {
    async fn of(site: &Site, ids: &[NodeId]) -> Self {
        let report = site.status(ids[0]).await.unwrap();
        let duplicates = section(&report, "execution").unwrap()[0]["duplicates"].as_u64().unwrap();
        let mut counts = Self { shared: Vec::new(), copies: duplicates };
        for &id in ids {
            let frontend = site.frontend(id).await.unwrap();
            counts.shared.push(frontend.envelopes_shared);
            counts.copies += frontend.envelopes_forwarded;
        }
        counts
    }
}

/// A client with one connection to each node, and one envelope in flight.
struct Gateway<'a> {
    site: &'a Site,
    streams: BTreeMap<NodeId, BroadcastClient>,
    sent: Vec<Key>,
}

impl<'a> Gateway<'a> {
    async fn connect(site: &'a Site) -> Self {
        let mut streams = BTreeMap::new();
        for id in ALL {
            streams.insert(id, BroadcastClient::open(&site.endpoint(id).unwrap().connect().await.unwrap()));
        }
        Self { site, streams, sent: Vec::new() }
    }

    /// Each of these nodes must answer SUCCESS.
    async fn send(&mut self, ids: &[NodeId], data_bytes: usize) {
        self.send_in_waves(&[ids], data_bytes).await;
    }

    /// Sends one envelope to the next nodes when those before have answered.
    async fn send_in_waves(&mut self, waves: &[&[NodeId]], data_bytes: usize) {
        let envelope = self.site.user().transaction_of_size(data_bytes);
        self.sent.push(key_of(&envelope));
        for ids in waves {
            self.submit(ids, &envelope).await;
        }
    }

    async fn submit(&self, ids: &[NodeId], envelope: &Bytes) {
        let mut answers = Vec::new();
        for id in ids {
            answers.push((id, self.streams[id].submit(envelope.clone()).await.unwrap()));
        }
        for (id, pending) in answers {
            let answer = pending.answer().await.unwrap();
            assert_eq!(answer.status, Status::Success, "node {id}: {}", answer.info);
        }
    }

    async fn assert_ordered_once(&self) {
        let found = occurrences(&chain_with(self.site, &ALL, self.sent.len()).await);
        let expected: BTreeMap<_, _> = self.sent.iter().map(|key| (*key, 1)).collect();
        assert!(
            found == expected,
            "{} envelopes were sent, and these counts found: {:?}",
            expected.len(),
            found.values()
        );
    }
}

async fn leader(site: &Site) -> NodeId {
    NodeId::from(site.ordering(1).await.unwrap().leader) + 1
}

async fn restored(site: &Site) -> u64 {
    let mut restored = 0;
    for id in ALL {
        restored += site.frontend(id).await.unwrap().envelopes_restored;
    }
    restored
}

const ALL: [NodeId; 4] = [1, 2, 3, 4];
