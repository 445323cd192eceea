//! Keeps a follower of a channel of type etcdraft from believing a single orderer.
//!
//! There one signature usually satisfies BlockValidation. Fabric's orderers give a block no more, so the policy must do
//! while they write the chain. A block that one of our groups has made needs `f + 1` signers, and so does its
//! successor: a forger would pass its block off as Fabric's. Where signers are missing, `f + 1` orderers must show the
//! same block. That happens when a chain returns to Fabric's orderers.
//!
//! A genesis block does not tell who orders the chain. The follower may reach Fabric's orderers only through one load
//! balancer, so it also takes a block 1 of Fabric's kind that no orderer in reach disputes.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use fabric_channel::ChannelConfig;
use fabric_proto::common::Block;
use futures::future::join_all;
use prost::Message as _;
use tokio::time::timeout;

use super::Follower;
use crate::client::{Content, Seek};
use crate::data_folder::overtaken::is_ours;
use crate::ledgers::pull_end::PullEnd;
use crate::ledgers::queries::NEWEST_WAIT_MAX;
use crate::ledgers::sources::{OpenError, Source, witnesses};
use crate::tasks::spawn_blocking;

/// What an orderer says about a block.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Same,
    /// The orderer has a different block, or none.
    Disputes,
    OutOfReach,
}

impl Follower {
    /// On type etcdraft, checks that a pulled block which satisfies BlockValidation does not rest on the word of a
    /// single orderer.
    pub(super) async fn check_signers(
        &self,
        config: &ChannelConfig,
        number: u64,
        block: &Block,
    ) -> Result<(), PullEnd> {
        // The hash of the join block covers all blocks before it, and on type BFT the policy demands a quorum.
        if number <= self.join.number || config.consenters().iter().all(|consenter| consenter.identity.is_some()) {
            return Ok(());
        }
        let is_of_our_groups = is_ours(block) || self.is_stored_block_ours(number - 1).await?;
        if (!is_of_our_groups && number > 1) || self.certificates.check(config, block).is_ok() {
            return Ok(());
        }
        let sources = self.puller.endpoints_and_consenters(config);
        let answers = join_all(sources.iter().map(|source| ask(source, number, block))).await;
        let agreeing = sources.iter().zip(&answers).filter(|(_, answer)| **answer == Answer::Same);
        let agreeing: BTreeSet<_> = agreeing.map(|(source, _)| source.name()).collect();
        let is_undisputed = !is_of_our_groups && !agreeing.is_empty() && !answers.contains(&Answer::Disputes);
        if is_undisputed || witnesses(config).is_ok_and(|witnesses| witnesses.include_correct(agreeing)) {
            return Ok(());
        }
        Err(PullEnd::Unconfirmed(number))
    }

    /// Was this stored block made by this ordering service, and not by Fabric's orderers? The answer is in metadata
    /// that no hash covers, so for the join block the administrator's copy counts, and not a source's.
    async fn is_stored_block_ours(&self, number: u64) -> Result<bool, PullEnd> {
        let (ledger, join) =
            (Arc::clone(&self.ledger), (number == self.join.number).then(|| self.join.encoded.clone()));
        let reading = spawn_blocking(move || -> Result<bool, PullEnd> {
            let encoded = match join {
                Some(join) => join,
                None => ledger.read(number)?.ok_or(PullEnd::Overtaken)?.encoded(),
            };
            Ok(Block::decode(encoded).is_ok_and(|block| is_ours(&block)))
        });
        reading.await.map_err(|_| PullEnd::Stopping)?
    }
}

/// Asks a source whether it has the same block. Both copies must also agree on whether this service or Fabric's
/// orderers made the block. Otherwise a forger could relabel a true block as Fabric's, and then forge the next.
async fn ask(source: &Source, number: u64, block: &Block) -> Answer {
    let seek = Seek::range(number, number).with_content(Content::HeadersWithSignatures);
    let mut blocks = match source.open(seek, NEWEST_WAIT_MAX).await {
        Ok(blocks) => blocks,
        Err(OpenError::Silent(_)) => return Answer::Disputes,
        Err(OpenError::Failed(_)) => return Answer::OutOfReach,
    };
    match timeout(NEWEST_WAIT_MAX, blocks.next()).await {
        Ok(Ok(Some(theirs))) if theirs.header == block.header && is_ours(&theirs) == is_ours(block) => Answer::Same,
        _ => Answer::Disputes,
    }
}
