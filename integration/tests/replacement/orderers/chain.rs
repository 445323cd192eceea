//! Checks that submitted envelopes end up in one verified chain.

use std::collections::BTreeSet;
use std::time::Instant;

use bytes::Bytes;
use fabric_proto::common::Block;
use integration::client::{assert_same, blocks, broadcast, key_of};
use integration::process::tail;
use integration::site::STEP_TIMEOUT;
use integration::verifier::{VerifiedBlock, Verifier};
use orderer_node::client::{Content, DeliverClient, EnvelopeFactory, Position, Seek};
use prost::Message as _;
use tokio::time::timeout;

use super::{Orderers, POLL};

impl Orderers {
    /// Has a node take so many envelopes, once the channel is open there.
    pub async fn order(&self, id: u16, count: usize) -> Vec<Bytes> {
        self.order_from(&self.user, id, count, 10).await
    }

    /// The same with envelopes of this client, of so many bytes.
    pub async fn order_from(&self, user: &EnvelopeFactory, id: u16, count: usize, bytes: usize) -> Vec<Bytes> {
        let since = Instant::now();
        let envelopes: Vec<Bytes> = (0..count).map(|_| user.transaction_of_size(bytes)).collect();
        while let Err(error) = broadcast(&self.endpoint(id), envelopes.clone()).await {
            assert!(
                since.elapsed() < STEP_TIMEOUT,
                "orderer {id}: {error:#}\n{}",
                tail(&self.processes[&id].log(), 75)
            );
            tokio::time::sleep(POLL).await;
        }
        envelopes
    }

    /// All nodes come to hold one chain, verified and equal, with each of these envelopes once in it; says how many
    /// blocks the last of them has.
    pub async fn check_chain(&self, sent: &[Bytes]) -> u64 {
        self.check_chain_at(&[1, 2, 3, 4], sent).await
    }

    /// The same of these nodes.
    pub async fn check_chain_at(&self, ids: &[u16], sent: &[Bytes]) -> u64 {
        let wanted: BTreeSet<_> = sent.iter().map(|envelope| key_of(envelope)).collect();
        let mut first: Option<Vec<VerifiedBlock>> = None;
        for &id in ids {
            let since = Instant::now();
            let chain = loop {
                let blocks = self.blocks(id).await.unwrap_or_default();
                let entries = blocks.iter().flat_map(|block| Block::decode(&block[..]).unwrap().entries().to_vec());
                let mut found = BTreeSet::new();
                entries.for_each(|envelope| assert!(found.insert(key_of(&envelope)), "an envelope is in it twice"));
                if wanted.is_subset(&found) {
                    break self.verified(&blocks);
                }
                let log = self.processes[&id].log();
                let missing: Vec<_> =
                    (0..sent.len()).filter(|at| !found.contains(&key_of(&sent[*at]))).take(50).collect();
                assert!(
                    since.elapsed() < STEP_TIMEOUT,
                    "orderer {id}: envelopes {missing:?} are missing\n{}",
                    tail(&log, 20)
                );
                tokio::time::sleep(POLL).await;
            };
            let common = first.as_ref().map_or(0, |first| first.len().min(chain.len()));
            assert_same(&first.as_ref().unwrap_or(&chain)[..common], &chain[..common]).unwrap();
            first = Some(chain);
        }
        first.map_or(1, |chain| 1 + chain.len() as u64)
    }

    fn verified(&self, blocks: &[Vec<u8>]) -> Vec<VerifiedBlock> {
        let mut verifier = Verifier::from_genesis(&self.genesis).unwrap();
        blocks.iter().skip(1).map(|block| verifier.verify_next(block).unwrap()).collect()
    }

    /// The encoded blocks up to the newest one that a node serves at the moment.
    pub async fn blocks(&self, id: u16) -> Option<Vec<Vec<u8>>> {
        let newest = Seek { from: Position::Newest, to: Position::Newest, content: Content::Blocks };
        let connection = self.endpoint(id).connect().await.ok()?;
        let asking = async { DeliverClient::open(&connection, &self.user, newest).await?.next().await };
        let newest = timeout(STEP_TIMEOUT, asking).await.expect("the node answers or closes").ok()??;
        blocks(&self.endpoint(id), &self.user, newest.header?.number + 1).await.ok()
    }
}
