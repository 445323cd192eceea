//! Checks that all nodes deliver the same chain.
//!
//! New blocks are verified as a peer verifies them: numbers, links, data hashes, and signatures against the channel's
//! BlockValidation policy (fabric-channel/CONTRACT.md#block-verification). Of blocks from earlier runs only the headers
//! are compared, because those runs verified them.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use fabric_channel::{BlockVerifier, ChannelConfig};
use fabric_proto::common::Block;
use tokio_util::task::AbortOnDropHandle;

use crate::client::{Content, DeliverClient, Endpoint, EnvelopeFactory, Seek};

/// A summary of the chain that all nodes were found to agree on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Agreement {
    /// How many nodes were compared.
    pub(super) nodes: usize,
    /// How many blocks were added during this run.
    pub(super) blocks: u64,
    /// How many envelopes the blocks of this run hold.
    pub(super) envelopes: u64,
}

/// The part of the chain to check. Blocks below `since` are from earlier runs, and those from `since` to below `height`
/// are new.
#[derive(Clone, Copy, Debug)]
pub(super) struct BlockRange {
    /// The first block of this run. At least 1, because the genesis block always counts as old.
    pub(super) since: u64,
    pub(super) height: u64,
}

/// The chain as one node delivers it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct DeliveredChain {
    header_hashes: Vec<[u8; 32]>,
    /// How many envelopes the blocks of this run hold.
    envelopes: u64,
}

/// Reads the chain from every node and compares.
///
/// # Errors
/// A node does not deliver its chain, delivers a block that a peer would refuse, or differs from the other nodes.
pub(super) async fn check(
    nodes: &[(String, Endpoint)],
    factory: &EnvelopeFactory,
    config: &ChannelConfig,
    range: BlockRange,
) -> anyhow::Result<Agreement> {
    let readings = nodes.iter().map(|(name, endpoint)| {
        let (endpoint, factory, verifier) = (endpoint.clone(), factory.clone(), BlockVerifier::new(config));
        let reading = async move { read(&endpoint, &factory, &verifier, range).await };
        (name, AbortOnDropHandle::new(tokio::spawn(reading)))
    });
    let mut first: Option<(&str, DeliveredChain)> = None;
    for (name, reading) in readings.collect::<Vec<_>>() {
        let reading = reading.await?.with_context(|| format!("the chain of {name}"))?;
        match &first {
            None => first = Some((name, reading)),
            Some((first, expected)) => compare(first, expected, name, &reading)?,
        }
    }
    let (_, reading) = first.context("no node to ask")?;
    Ok(Agreement { nodes: nodes.len(), blocks: range.height - range.since, envelopes: reading.envelopes })
}

async fn read(
    endpoint: &Endpoint,
    factory: &EnvelopeFactory,
    verifier: &BlockVerifier,
    range: BlockRange,
) -> anyhow::Result<DeliveredChain> {
    let BlockRange { since, height } = range;
    let mut reading = DeliveredChain::default();
    let connection = endpoint.connect().await?;
    let old = Seek::range(0, since - 1).with_content(Content::HeadersWithSignatures);
    let mut blocks = DeliverClient::open(&connection, factory, old).await?;
    while let Some(block) = next(&mut blocks).await? {
        reading.on_old(&block)?;
    }
    if height > since {
        blocks.seek(Seek::range(since, height - 1)).await?;
        while let Some(block) = next(&mut blocks).await? {
            reading.on_new(&block, verifier)?;
        }
    }
    ensure!(reading.header_hashes.len() as u64 == height, "{} blocks instead of {height}", reading.header_hashes.len());
    Ok(reading)
}

/// Reads the next block, and fails after a timeout. The node already stores the whole range, so it must not take long.
async fn next(blocks: &mut DeliverClient) -> anyhow::Result<Option<Block>> {
    let next = tokio::time::timeout(BLOCK_TIMEOUT, blocks.next()).await;
    Ok(next.map_err(|_| anyhow::anyhow!("no block came within {} s", BLOCK_TIMEOUT.as_secs()))??)
}

impl DeliveredChain {
    fn next(&self) -> u64 {
        self.header_hashes.len() as u64
    }

    fn on_old(&mut self, block: &Block) -> anyhow::Result<()> {
        let (number, header) = (self.next(), block.header.as_ref().context("a block without a header")?);
        ensure!(header.number == number, "block {} came where block {number} was due", header.number);
        let previous = self.header_hashes.last().map_or(&[][..], |hash| &hash[..]);
        ensure!(header.previous_hash[..] == *previous, "block {number} does not link to the one before");
        self.header_hashes.push(header.hash());
        Ok(())
    }

    fn on_new(&mut self, block: &Block, verifier: &BlockVerifier) -> anyhow::Result<()> {
        let previous = self.header_hashes.last().map(|hash| &hash[..]);
        verifier.verify_block(block, self.next(), previous)?;
        let header = block.header.as_ref().context("a block without a header")?;
        self.header_hashes.push(header.hash());
        self.envelopes += block.entries().len() as u64;
        Ok(())
    }
}

fn compare(first: &str, expected: &DeliveredChain, other: &str, found: &DeliveredChain) -> anyhow::Result<()> {
    let hashes = expected.header_hashes.iter().zip(&found.header_hashes);
    if let Some((number, (one, two))) = hashes.enumerate().find(|(_, (one, two))| one != two) {
        bail!(
            "the chains differ: the header hash of block {number} is {} at {first} and {} at {other}",
            hex::encode(one),
            hex::encode(two),
        );
    }
    Ok(())
}

const BLOCK_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_first_difference_is_named() {
        let expected = DeliveredChain { header_hashes: vec![[1; 32], [2; 32]], envelopes: 0 };
        compare("o1", &expected, "o2", &expected.clone()).unwrap();
        let other = DeliveredChain { header_hashes: vec![[1; 32], [3; 32]], envelopes: 0 };
        let error = compare("o1", &expected, "o2", &other).unwrap_err().to_string();
        assert!(error.starts_with("the chains differ: the header hash of block 1 is 0202"), "{error}");
        assert!(error.ends_with(" at o2") && error.contains("0202 at o1 and 0303"), "{error}");
    }
}
