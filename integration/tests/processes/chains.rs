//! Waits for a chain by its content. Nodes that are held up look quiet while envelopes still lie in an open block.

use integration::client::serving::is_probe;
use integration::client::{Outcome, occurrences, one_chain};
use integration::site::{NodeId, Site, wait_until};
use integration::verifier::VerifiedBlock;

/// The one chain of these nodes, once it has at least so many envelopes. Config updates count.
pub async fn chain_with(site: &Site, ids: &[NodeId], envelopes: usize) -> Vec<VerifiedBlock> {
    chain_when(site, ids, &format!("the chain has {envelopes} envelopes"), |chain| {
        chain.iter().flat_map(|block| &block.envelopes).filter(|it| !is_probe(it)).count() >= envelopes
    })
    .await
}

/// The one chain of these nodes, once it has every acknowledged envelope of a load.
pub async fn chain_after(site: &Site, ids: &[NodeId], outcome: &Outcome) -> Vec<VerifiedBlock> {
    chain_when(site, ids, "every acknowledged envelope is in a block", |chain| {
        let found = occurrences(chain);
        outcome.acknowledged.iter().all(|key| found.contains_key(key))
    })
    .await
}

async fn chain_when(
    site: &Site,
    ids: &[NodeId],
    what: &str,
    is_complete: impl Fn(&[VerifiedBlock]) -> bool,
) -> Vec<VerifiedBlock> {
    let mut chain = Vec::new();
    wait_until(what, async || {
        chain = one_chain(site, ids).await?;
        Ok(is_complete(&chain))
    })
    .await
    .unwrap();
    chain
}
