//! Reads the data folder of a Fabric orderer, which may still run, and copies its chains.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use block_store::fabric_ledger::{FabricBlocks, FabricLedgerError, chains, pending_joins};
use block_store::ledger::Ledger;
use block_store::verified_chain::VerifiedChain;
use bytes::Bytes;
use fabric_channel::join_block;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use prost::Message as _;
use replica_host::disk::{presence, private};

use super::sync_dir;
use crate::data_folder::join_block::{JoinBlock, check_type};
use crate::error_text::describe;

/// What Fabric's orderer has stored of a channel.
pub enum Found {
    /// The folder of the channel's block files.
    Chain(PathBuf),
    /// The join block of an unfinished join. Blocks that have not reached the join block are not used, because nothing
    /// vouches for them.
    Join(PathBuf),
}

impl Found {
    pub fn path(&self) -> &Path {
        let (Self::Chain(path) | Self::Join(path)) = self;
        path
    }
}

pub fn channels(location: &Path) -> anyhow::Result<BTreeMap<ChannelId, Found>> {
    let mut all: BTreeMap<_, _> = chains(location)?.into_iter().map(|(id, dir)| (id, Found::Chain(dir))).collect();
    for (id, file) in pending_joins(location)? {
        let number = read_join(&id, &file).map_or(0, |join| join.number);
        // Keep an unreadable chain instead of its join block: it may have reached that block, and its import reports
        // the error.
        let may_have = |dir| !block_at(dir, number).is_ok_and(|block| block.is_none());
        if !matches!(all.get(&id), Some(Found::Chain(dir)) if may_have(dir)) {
            all.insert(id, Found::Join(file));
        }
    }
    Ok(all)
}

pub(crate) fn read_join(id: &ChannelId, file: &Path) -> anyhow::Result<JoinBlock> {
    let join = JoinBlock::decode(fs::read(file)?.into()).map_err(anyhow::Error::msg)?;
    join_block::read(&Block::decode(join.encoded.clone())?)?;
    check_type(&join.config, "join with a later config block").map_err(anyhow::Error::msg)?;
    ensure!(join.config.channel_id() == id, "its join block is of channel {}", join.config.channel_id());
    Ok(join)
}

pub fn genesis(dir: &Path) -> anyhow::Result<Bytes> {
    let block = FabricBlocks::open(dir).next().context("there is no block")??;
    join_block::read(&block.with_data_hash())?;
    Ok(block.encode_to_vec().into())
}

/// Verifies and stores the blocks of Fabric's chain in `dir` that the ledger lacks. Calls `tell` with the height now
/// and then.
pub fn copy(id: &ChannelId, dir: &Path, ledger: &Ledger, tell: impl Fn(u64)) -> anyhow::Result<VerifiedChain> {
    let (mut chain, mut progress) = (VerifiedChain::below(ledger, ledger.certified_height())?, ProgressPace::new());
    let first = if is_copy_of(ledger, dir) { chain.next() } else { 0 };
    for (number, block) in (first..).zip(FabricBlocks::open_at(dir, first)?) {
        let block = block?;
        if number < chain.next() {
            check_copied(ledger, number, &block)?;
            continue;
        }
        let block = chain.verify_trusted(id, &block).map_err(anyhow::Error::msg);
        let block = block.with_context(|| format!("block {number} in {}", dir.display()))?;
        block.store(ledger)?;
        chain.advance(block);
        if progress.is_due() {
            ledger.sync()?;
            tell(chain.next());
        }
    }
    ledger.sync()?;
    let config = chain.config().context("there is no block")?;
    check_type(config, "migrate the channel to etcdraft with Fabric's orderers first").map_err(anyhow::Error::msg)?;
    // A group can continue a chain right after block 0 only if that block has a data hash.
    ensure!(
        chain.next() > 1 || !block_at(dir, 0)?.is_some_and(|block| block.is_unhashed_genesis()),
        "its only block has no data hash: let Fabric's orderers make one more block first"
    );
    Ok(chain)
}

/// The folder to which `orderer rehearse` copies a chain. It is not the channel's ledger yet, because the channel may
/// be removed or created anew before the takeover.
pub fn copy_dir(location: &Path, id: &ChannelId) -> PathBuf {
    location.join(REHEARSAL).join("ledger").join(id.as_str())
}

/// The file in which `orderer rehearse` leaves the digests of the chain's last envelopes.
pub fn digests_file(location: &Path, id: &ChannelId) -> PathBuf {
    location.join(REHEARSAL).join(format!("{id}.digests"))
}

/// Makes the rehearsal's copy the ledger, if there is a copy and no ledger.
pub fn adopt_copy(copy: &Path, dir: &Path, ledger_dir: &Path) -> anyhow::Result<()> {
    let is_due = presence::exists(copy)? && !presence::exists(ledger_dir)?;
    let Some(ledgers) = ledger_dir.parent().filter(|_| is_due) else { return Ok(()) };
    let locked = Ledger::open(copy)?;
    ensure!(is_copy_of(&locked, dir), "the chain does not have its newest block");
    private::create_folder(ledgers)?;
    fs::rename(copy, ledger_dir)?;
    ledgers.ancestors().take(2).try_for_each(sync_dir)
}

/// Is the ledger a prefix of Fabric's chain in `dir`? Only its newest block is compared, because that hash covers all
/// earlier blocks.
pub fn is_copy_of(ledger: &Ledger, dir: &Path) -> bool {
    let hash_at =
        |number| Some(block_at(dir, number).ok()?.filter(|block| !block.is_unhashed_genesis())?.header?.hash());
    ledger.tip().is_none_or(|tip| hash_at(tip.number) == Some(tip.header_hash))
}

/// The block that Fabric's orderer has written after block `last`, if any. A group that continued after `last` would
/// order another block in its place.
pub fn block_after(dir: &Path, last: u64) -> anyhow::Result<Option<Block>> {
    block_at(dir, last.saturating_add(1)).with_context(|| {
        format!(
            "cannot tell whether Fabric's orderer has gone on: let the node read {}. Only if that orderer has not run since \
             the takeover, you may move the folder away instead",
            dir.display()
        )
    })
}

/// Reads one block of Fabric's chain in `dir`. Malformed bytes count as the end of the chain.
pub fn block_at(dir: &Path, number: u64) -> Result<Option<Block>, FabricLedgerError> {
    match FabricBlocks::open_at(dir, number).and_then(|mut blocks| blocks.next().transpose()) {
        Err(FabricLedgerError::Malformed { .. }) => Ok(None),
        read => read,
    }
}

/// Explains why a channel cannot be taken over. A missing permission gets its own remedy, because the remedy for damage
/// deletes blocks.
pub fn obstacle(error: &anyhow::Error) -> String {
    match error.downcast_ref() {
        Some(FabricLedgerError::Io { source, .. }) if source.kind() == ErrorKind::PermissionDenied => {
            format!("{}; give the node's user the right to read the chain's folder and files", describe(error))
        }
        _ => describe(error),
    }
}

/// A block that was copied before must be the same, unless it has been pruned since.
fn check_copied(ledger: &Ledger, number: u64, block: &Block) -> anyhow::Result<()> {
    let stored = ledger.read(number)?.map(|stored| stored.header.clone());
    ensure!(stored == block.header || ledger.is_pruned(number), "the ledger holds another block {number}");
    Ok(())
}

/// The folder for all that a rehearsal writes.
pub const REHEARSAL: &str = "rehearsal";

/// Limits how often progress is reported during a long copy.
pub(crate) struct ProgressPace(Instant);

impl ProgressPace {
    pub(crate) fn new() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn is_due(&mut self) -> bool {
        (self.0.elapsed() > Duration::from_secs(10)).then(|| *self = Self::new()).is_some()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::execution::catch_up::tests::world::World;

    #[test]
    fn a_chain_can_be_taken_over_again_after_it_was_pruned() {
        let world = World::new();
        let ledger = world.ledger();
        world.grow(&ledger, 5, 5);
        let block = Block::decode(ledger.read(1).unwrap().unwrap().encoded()).unwrap();
        ledger.prune(4, b"").unwrap();
        check_copied(&ledger, 1, &block).unwrap();
        assert!(check_copied(&ledger, 3, &block).is_err());
    }
}
