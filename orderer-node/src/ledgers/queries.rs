//! Short questions to one source of blocks: its first block, its newest block, and whether it has certain blocks.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use block_store::ledger::Tip;
use fabric_proto::common::Block;
use tokio::time::timeout;

use super::kept_blocks::Start;
use super::pull_end::PullEnd;
use super::sources::Source;
use crate::client::{Content, DeliverClient, Position, Seek};

pub(crate) async fn newest_of(source: &Source) -> Result<u64, PullEnd> {
    Ok(tip_of(source).await?.number)
}

pub(crate) async fn tip_of(source: &Source) -> Result<Tip, PullEnd> {
    let seek = Seek { from: Position::Newest, to: Position::Newest, content: Content::HeadersWithSignatures };
    let asking = async {
        let block = source.open(seek, NEWEST_WAIT_MAX).await?.next().await?;
        let header = block.and_then(|block| block.header).ok_or(PullEnd::Ended)?;
        Ok(Tip { number: header.number, header_hash: header.hash() })
    };
    timeout(NEWEST_WAIT_MAX, asking).await.map_err(|_| PullEnd::Unreachable(format!("{} is silent", source.name())))?
}

/// The block from which a source has an unbroken chain.
pub(crate) async fn first_of(source: &Source) -> anyhow::Result<u64> {
    let seek = Seek { from: Position::Oldest, to: Position::Newest, content: Content::HeadersWithSignatures };
    let mut blocks = source.open(seek, ANSWER_TIMEOUT).await?;
    let block = timeout(ANSWER_TIMEOUT, blocks.next()).await??;
    Ok(block.and_then(|block| block.header).context("no block")?.number)
}

/// Succeeds if the source has all these blocks: it has pruned none of them, and has reached the last.
pub(crate) async fn has_blocks(source: &Source, numbers: Range<u64>) -> anyhow::Result<()> {
    ensure!(first_of(source).await? <= numbers.start, "it is pruned");
    let last = numbers.end.saturating_sub(1);
    let seek = Seek::range(last, last).with_content(Content::HeadersWithSignatures);
    single_block(&mut source.open(seek, ANSWER_TIMEOUT).await?).await.map(drop)
}

/// Succeeds if this source has the same blocks as `start.to_confirm` lists.
pub(crate) async fn confirm(source: &Source, start: &Start) -> anyhow::Result<()> {
    let seek = |number| Seek::range(number, number).with_content(Content::HeadersWithSignatures);
    // Open the stream at block 0, which is always the first block to confirm.
    let mut blocks = source.open(seek(0), ANSWER_TIMEOUT).await?;
    for tip in &start.to_confirm {
        if tip.number > 0 {
            blocks.seek(seek(tip.number)).await?;
        }
        ensure!(start.agrees_with(tip, &single_block(&mut blocks).await?), "it has another block {}", tip.number);
    }
    Ok(())
}

/// Reads the answer to a request for exactly one block.
pub(crate) async fn single_block(blocks: &mut DeliverClient) -> anyhow::Result<Block> {
    let block = timeout(BLOCK_TIMEOUT, blocks.next()).await??.context("no block")?;
    anyhow::ensure!(timeout(ANSWER_TIMEOUT, blocks.next()).await??.is_none(), "more than was asked for");
    Ok(block)
}

/// How long a source may take to name its newest block.
pub(crate) const NEWEST_WAIT_MAX: Duration = Duration::from_secs(3);

/// How long a source may take for one header (docs/wide-area.md).
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a source may take for one whole block that was asked for alone.
pub(crate) const BLOCK_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a source may take, at the first attempt, for all the blocks that a pruned ledger keeps.
pub(crate) const FETCH_TIMEOUT: Duration = Duration::from_secs(120);
