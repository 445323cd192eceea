//! Builds the command by which this node votes to open a channel in a group.

pub(crate) mod read_ahead;
pub(crate) mod recent;

use std::path::Path;

use block_store::consenter_history::ConsenterSpan;
use block_store::ledger::{Ledger, Tip};
use blockcutter::Command;
use blockcutter::config_block::without_signatures;
use blockcutter::limits::CONFIG_BLOCK_BYTES_MAX;
use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use fabric_proto::metadata::last_config_index;
use prost::Message as _;

use self::recent::{Pruned, Recent};

/// The command by which this node votes to open the channel in the group that orders `span`. `None` if the ledger is
/// pruned too far. Reads files, and fewer if some envelope digests are `known`.
pub(crate) fn opening_vote(
    id: &ChannelId,
    ledger: &Ledger,
    span: &ConsenterSpan,
    known: Option<Recent>,
) -> anyhow::Result<Option<Command>> {
    let Tip { number, .. } = span.founded_at;
    if span.moves > 0 {
        let command = take_up_after(id, ledger, span.founded_at, span.config.consenters().len(), known);
        // The vote can be left out: the orderers that this pruned ledger came from keep the envelopes that it must name
        // until the group has made later blocks.
        if command.as_ref().is_err_and(|error| error.is::<Pruned>()) {
            tracing::info!(channel = %id, "this node casts no vote to open the channel: it began with a pruned ledger");
            return Ok(None);
        }
        return command.map(Some);
    }
    let stored = ledger.read(number)?.ok_or_else(|| anyhow::anyhow!("block {number} is not in the ledger"))?;
    Ok(Some(Command::OpenChannel { channel: id.clone(), genesis: orderable(stored.encoded())? }))
}

/// The command that votes to continue a channel after this block. Reads files, and fewer if a rehearsal has left its
/// digests in `rehearsed`.
pub(crate) fn take_up_at(id: &ChannelId, ledger: &Ledger, tip: Tip, rehearsed: &Path) -> anyhow::Result<Command> {
    take_up_after(id, ledger, tip, usize::MAX, Recent::load(rehearsed))
}

/// The command that votes to continue a channel after block `tip`, in a group of `members` nodes.
fn take_up_after(
    id: &ChannelId,
    ledger: &Ledger,
    tip: Tip,
    members: usize,
    known: Option<Recent>,
) -> anyhow::Result<Command> {
    let number = tip.number;
    let read = |number: u64| -> anyhow::Result<Block> {
        let stored = ledger.read(number)?.ok_or_else(|| anyhow::anyhow!("block {number} is not in the ledger"))?;
        Ok(Block::decode(stored.encoded())?)
    };
    if number == 0 {
        let genesis = ledger.read(0)?.ok_or_else(|| anyhow::anyhow!("block 0 is not in the ledger"))?;
        return Ok(Command::OpenChannel { channel: id.clone(), genesis: orderable(genesis.encoded())? });
    }
    let block = read(last_config_index(&read(number)?)?)?.with_data_hash();
    let data: Vec<Bytes> = block.entries().to_vec();
    let config_block = orderable(without_signatures(block.header.unwrap_or_default(), data))?;
    let recent = Recent::read(ledger, tip, members, known)?;
    tracing::info!(channel = %id, after = number, blocks_read = recent.blocks_read, "this node votes to open the channel");
    Ok(Command::TakeUpChannel { channel: id.clone(), config_block, tip, ordered: recent.ordered() })
}

/// Refuses a config block that is too large for a group to open a channel with.
fn orderable(config_block: Bytes) -> anyhow::Result<Bytes> {
    let bytes = config_block.len();
    anyhow::ensure!(
        bytes <= CONFIG_BLOCK_BYTES_MAX,
        "its config block has {bytes} bytes, more than {CONFIG_BLOCK_BYTES_MAX}"
    );
    Ok(config_block)
}
