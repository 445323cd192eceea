//! Checks the chains that a client gets from the nodes.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};

use super::calls::blocks;
use super::key::{Key, key_of};
use crate::site::{NodeId, Site};
use crate::verifier::VerifiedBlock;

/// The chain of a node below `height`, each block of it verified.
///
/// # Errors
/// It cannot be had, or a block does not verify.
pub async fn verified_chain(site: &Site, id: NodeId, height: u64) -> anyhow::Result<Vec<VerifiedBlock>> {
    let blocks = blocks(&site.endpoint(id)?, site.user(), height).await?;
    ensure!(blocks.first().is_some_and(|genesis| *genesis == *site.genesis()), "block 0 is not the genesis block");
    let mut verifier = site.verifier()?;
    let verify = |block: &Vec<u8>| verifier.verify_next(block).with_context(|| format!("node {id}"));
    blocks[1..].iter().map(verify).collect()
}

/// Waits until the nodes are quiet, and gives their one chain: verified at each of them, and equal in everything but
/// whose signatures it carries.
///
/// # Errors
/// What is not as it should be.
pub async fn one_chain(site: &Site, ids: &[NodeId]) -> anyhow::Result<Vec<VerifiedBlock>> {
    let height = site.wait_until_quiet(ids).await?;
    let mut chain: Option<Vec<VerifiedBlock>> = None;
    for &id in ids {
        let found = verified_chain(site, id, height).await?;
        match &chain {
            None => chain = Some(found),
            Some(first) => assert_same(first, &found).with_context(|| format!("nodes {} and {id}", ids[0]))?,
        }
    }
    chain.context("no node was asked")
}

/// Headers, data and metadata values must be equal; which consenters' signatures there are may differ.
///
/// # Errors
/// The first difference.
pub fn assert_same(one: &[VerifiedBlock], other: &[VerifiedBlock]) -> anyhow::Result<()> {
    ensure!(one.len() == other.len(), "{} blocks and {}", one.len(), other.len());
    for (a, b) in one.iter().zip(other) {
        ensure!(a.header_hash == b.header_hash, "block {} has two headers: a fork", a.number);
        ensure!(a.metadata_value == b.metadata_value, "block {} has two metadata values", a.number);
        ensure!(a.envelopes == b.envelopes, "block {} has two bodies", a.number);
    }
    Ok(())
}

/// How often each envelope is in a chain.
#[must_use]
pub fn occurrences(chain: &[VerifiedBlock]) -> BTreeMap<Key, usize> {
    let mut counts = BTreeMap::new();
    for envelope in chain.iter().flat_map(|block| &block.envelopes) {
        *counts.entry(key_of(envelope)).or_default() += 1;
    }
    counts
}
