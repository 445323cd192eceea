//! Gets the lost blocks of a stopped node's ledger back from a source. Every intact block stays where it is.

use std::ops::Range;

use anyhow::{Context as _, ensure};
use block_store::ledger::Tip;
use block_store::limits::LEDGER_SEGMENT_BYTES;
use fabric_proto::common::Block;
use prost::Message as _;

use super::chain::Chain;
use super::copying::vouched_for;
use super::origins::BlockReader;
use super::stopped_node::StoppedNode;
use crate::error_text::describe;
use crate::ledgers::kept_blocks::KeptBlocks;
use crate::ledgers::repair::{ends_of, verify};
use crate::ledgers::statement;

impl StoppedNode {
    /// Replaces the ledger's damaged blocks from this source, as far as it has them. Another source may have the rest.
    pub(super) async fn mend(&self, chain: &Chain, name: &str, origin: &mut BlockReader<'_>) {
        if !chain.ledger.needs_repair() || !matches!(origin.newest().await, Ok(Some(_))) {
            return;
        }
        let tell = |what: String, outcome: anyhow::Result<()>| match outcome {
            Ok(()) => chain.say(format!("{name} has replaced {what}")),
            Err(error) => chain.say(format!("{name} cannot replace {what}: {}", describe(&error))),
        };
        if let Some(first) = chain.ledger.first_after_repair() {
            tell(format!("what is kept below block {first}"), self.mend_base(chain, origin, first).await);
        }
        for run in chain.ledger.lost() {
            tell(format!("the damaged blocks {} to {}", run.start, run.end - 1), mend_run(chain, origin, run).await);
        }
    }

    async fn mend_base(&self, chain: &Chain, origin: &mut BlockReader<'_>, first: u64) -> anyhow::Result<()> {
        let mut kept = KeptBlocks::for_recovery(first);
        while let Some(number) = kept.wanted() {
            kept.push(match chain.ledger.read_if_intact(number)? {
                Some(own) => Block::decode(own.encoded())?,
                None if number == 0 && chain.join.number == 0 => Block::decode(chain.join.encoded.clone())?,
                None => vouched_for(chain, origin.block(number, number).await?)?,
            })?;
        }
        let start = kept.verify(chain.id(), Tip { number: chain.join.number, header_hash: chain.join.header_hash })?;
        Ok(chain.ledger.begin_after(&start.blocks, &statement::sign(self.identity(), chain.id(), start.last)?)?)
    }
}

/// Replaces a range of lost blocks. The range is read twice, first for its hashes, because only the block after it
/// vouches for it and it may not fit into memory.
async fn mend_run(chain: &Chain, origin: &mut BlockReader<'_>, run: Range<u64>) -> anyhow::Result<()> {
    let ((mut verified, last_hash), mut hashes) = (ends_of(&chain.ledger, &run)?, Vec::<[u8; 32]>::new());
    for number in run.clone() {
        let header = origin.block(number, run.end - 1).await?.header.context("a block without a header")?;
        let is_linked = hashes.last().is_none_or(|hash| header.previous_hash == hash[..]);
        ensure!(is_linked, "its block {number} does not follow the one before it");
        hashes.push(header.hash());
    }
    ensure!(hashes.last() == Some(&last_hash), "its blocks do not lead to block {} here", run.end);
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for (number, hash) in run.clone().zip(hashes) {
        let encoded = verify(&mut verified, chain.id(), &origin.block(number, run.end - 1).await?, hash)?;
        bytes += encoded.len() as u64;
        batch.push(encoded);
        if bytes >= LEDGER_SEGMENT_BYTES || number + 1 == run.end {
            chain.ledger.mend(&std::mem::take(&mut batch))?;
            bytes = 0;
        }
    }
    Ok(())
}
