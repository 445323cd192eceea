//! Detects that the files of Fabric's orderer have blocks which this node has not taken over, so that the node would
//! fork the chain.
//!
//! Either Fabric's orderer has run again since the takeover, or `joined` is older than the export that it lies in. In
//! an export Fabric's blocks may follow ours, so there any later block counts.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use block_store::fabric_ledger::{FabricChainWriter, chains};
use block_store::ledger::{Ledger, LedgerOptions};
use channel_life::notes::Mark;
use channel_life::recovery::is_by_recovery;
use fabric_proto::ChannelId;
use fabric_proto::common::{Block, BlockHeader};
use fabric_proto::metadata::is_ordered_by_group;
use replica_host::disk::{OverlayDisk, presence};

use super::export_mark::is_export;
use super::store::JOINED;
use crate::data_folder::stock;
use crate::data_folder::stock::Found;
use crate::data_folder::store::JoinStore;

/// Fails if Fabric's orderer has added blocks to a chain since the takeover. Commands read only our ledgers, which lack
/// those blocks.
pub(crate) fn check_for_command(data_dir: &Path, store: &JoinStore) -> anyhow::Result<()> {
    check(data_dir, store, |_| true)
}

/// Fails if Fabric's orderer has added blocks to a chain since the takeover. An unfinished takeover passes, because the
/// start copies the new blocks. In an export it does not: that needs a new rehearsal.
pub(crate) fn check_for_start(data_dir: &Path, store: &JoinStore) -> anyhow::Result<()> {
    check(data_dir, store, |mark| !Mark::is_asking(mark) || is_export(data_dir))
}

fn check(data_dir: &Path, store: &JoinStore, counts: impl Fn(Option<Mark>) -> bool) -> anyhow::Result<()> {
    for (id, found) in stock::channels(data_dir)? {
        let (Found::Chain(dir), mark) = (found, store.marked(&id)?) else { continue };
        if !counts(mark) || (mark.is_none() && !JoinStore::has(&data_dir.join(JOINED), &id)) {
            continue;
        }
        let Some(last) = overtaken_after(data_dir, &id, &dir, mark)? else { continue };
        if is_export(data_dir) {
            bail!(
                "channel {id}: Fabric's orderer has gone on after block {last}, or `joined` is a backup from before the \
                 return, so this node would fork the chain. If you have copied `joined` and `ledger` here, move them out \
                 again. If not: only if this service has ordered the channel since Fabric's orderers stopped, move {} \
                 away and keep it. Otherwise do step 2 of docs/migrate-from-fabric.md#roll-back, and start Fabric's \
                 program or migrate again (docs/return-to-fabric.md#migrate-again)",
                dir.display()
            );
        }
        bail!(
            "channel {id}: Fabric's orderer has gone on after block {last} since the takeover, so this node would fork the \
             chain. If you have rolled back, do step 2 of docs/migrate-from-fabric.md#roll-back and run `orderer rehearse` \
             before this node starts again. If no peer has those blocks, move {} away and keep it",
            dir.display()
        );
    }
    Ok(())
}

/// In an export, fails if Fabric's chain has a block that our ledger lacks. This guards commands that continue a chain
/// from our ledger with no quorum to correct them. Takeover marks are ignored, because one from a backup says nothing
/// about this export.
pub(crate) fn check_ledgers(data_dir: &Path, is_wanted: impl Fn(&ChannelId) -> bool) -> anyhow::Result<()> {
    if !is_export(data_dir) {
        return Ok(());
    }
    for (id, dir) in chains(data_dir)?.into_iter().filter(|(id, _)| is_wanted(id)) {
        let way_out = format!(
            "only if this service has ordered the channel since Fabric's orderers stopped, or it was removed for good, move \
             {} away and keep it (docs/return-to-fabric.md#migrate-again)",
            dir.display()
        );
        let unknown =
            || format!("channel {id}: cannot compare the ledger with Fabric's chain. Correct that, or, {way_out}");
        let newest = FabricChainWriter::newest_in(&dir).with_context(unknown)?;
        let Some(newest) = newest.and_then(|block| block.header) else { continue };
        let ledger = read_ledger(&data_dir.join("ledger").join(id.as_str())).with_context(unknown)?;
        ensure!(
            ledger.is_some_and(|ledger| has_reached(&ledger, &newest)),
            "channel {id}: Fabric's orderer has gone on to a block {} that this node's ledger lacks, so this command could \
             fork the chain. If you have copied a backup from before the return here, move `joined` and `ledger` out \
             again. If not: {way_out}",
            newest.number
        );
    }
    Ok(())
}

/// Does the ledger contain the block with this header, and so all blocks before it? A block that is pruned or damaged
/// here cannot be compared, and counts as contained.
fn has_reached(ledger: &Ledger, header: &BlockHeader) -> bool {
    match ledger.read(header.number) {
        Ok(Some(stored)) => stored.header == *header,
        Ok(None) | Err(_) => header.number < ledger.height(),
    }
}

/// Marks Fabric's chains as never to be taken over if they are longer than the backup knows. That is safe for channels
/// that are restored beside a quorum of this service, which has Fabric's blocks. Call this before the backup is copied,
/// so that an outdated takeover mark never lies in the data folder.
pub(crate) fn spend_outdated_marks(
    data_dir: &Path,
    store: &JoinStore,
    backup: Option<&Path>,
    restored: &[&ChannelId],
) -> anyhow::Result<()> {
    for (id, found) in stock::channels(data_dir)? {
        let Found::Chain(dir) = found else { continue };
        if !restored.contains(&&id) || store.marked(&id)?.is_some() {
            continue;
        }
        let mark = backup.map(|backup| JoinStore::marked_in(&backup.join(JOINED), &id)).transpose()?.flatten();
        // Treat an unreadable chain as outdated: it must not stop a node that needs nothing of it.
        if !matches!(overtaken_after(data_dir, &id, &dir, mark), Ok(None)) {
            store.mark(&id, Mark::Spent)?;
        }
    }
    Ok(())
}

/// In an export, marks Fabric's chain of a channel that was joined instead as never to be taken over. Without the mark,
/// a start would take the channel for one from an old backup. Call this once the join has succeeded: after a refused
/// one, the next start must try the takeover again.
pub(crate) fn spend_mark_of_joined(data_dir: &Path, store: &JoinStore, id: &ChannelId) -> anyhow::Result<()> {
    if is_export(data_dir) && store.marked(id)?.is_none() && stock::channels(data_dir)?.contains_key(id) {
        store.mark(id, Mark::Spent)?;
    }
    Ok(())
}

/// If Fabric's chain in `dir` has blocks beyond the last one that this node knows of, by its takeover mark or its
/// ledger, returns the number of that last block.
fn overtaken_after(data_dir: &Path, id: &ChannelId, dir: &Path, mark: Option<Mark>) -> anyhow::Result<Option<u64>> {
    let last = match mark {
        Some(Mark::Asking(last) | Mark::Open(last)) => last,
        // Without a takeover mark, the channel began with this service or the mark is lost. Go by the ledger's height
        // then.
        None if is_export(data_dir) => {
            let ledger = read_ledger(&data_dir.join("ledger").join(id.as_str())).ok().flatten();
            ledger.map_or(0, |ledger| ledger.height().saturating_sub(1))
        }
        None | Some(Mark::Spent) => return Ok(None),
    };
    let next = stock::block_after(dir, last).with_context(|| format!("channel {id}"))?;
    Ok(next.is_some_and(|block| is_export(data_dir) || !is_ours(&block)).then_some(last))
}

/// Opens a ledger, if there is one, without changing its files.
pub(crate) fn read_ledger(dir: &Path) -> anyhow::Result<Option<Ledger>> {
    if !presence::is_dir(dir)? {
        return Ok(None);
    }
    Ok(Some(Ledger::open_mending_on(Arc::new(OverlayDisk::open(dir)?), dir, LedgerOptions::default())?))
}

/// Was this block made by this ordering service, and not by Fabric's orderers?
pub(crate) fn is_ours(block: &Block) -> bool {
    is_ordered_by_group(block) || is_by_recovery(block)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::common::Block;
    use prost::Message as _;

    use super::*;
    use crate::data_folder::export_mark::MADE_BY_EXPORT;
    use crate::execution::catch_up::tests::world::{World, entry};

    #[test]
    fn a_ledger_in_an_export_must_have_reached_the_newest_block_of_fabric() {
        let world = World::new();
        let fabrics = world.ledger();
        world.grow(&fabrics, 3, 3);
        let encoded = |number| fabrics.read(number).unwrap().unwrap().encoded();
        let passes = |fill: &dyn Fn(&Ledger)| {
            let folder = tempfile::tempdir().unwrap();
            let export = folder.path();
            let mut chain = FabricChainWriter::open(&export.join("chains/ch1")).unwrap();
            for number in 0..3 {
                chain.append(&Block::decode(encoded(number)).unwrap()).unwrap();
            }
            chain.finish().unwrap();
            check_ledgers(export, |_| true).expect("it is no export");
            std::fs::write(export.join(MADE_BY_EXPORT), "").unwrap();
            check_ledgers(export, |_| true).expect_err("there is no ledger");
            check_ledgers(export, |_| false).expect("the command leaves the channel alone");

            let ledger = Ledger::open(&export.join("ledger/ch1")).unwrap();
            ledger.append(0, encoded(0)).unwrap();
            fill(&ledger);
            ledger.sync().unwrap();
            drop(ledger);
            check_ledgers(export, |_| true).is_ok()
        };
        for (height, is_enough) in [(2, false), (3, true), (4, true)] {
            assert_eq!(passes(&|ledger| world.grow(ledger, height, height)), is_enough, "at height {height}");
        }
        assert!(passes(&|ledger| {
            world.grow(ledger, 5, 5);
            ledger.prune(4, b"{}").unwrap();
        }));
        // The export has abandoned a block without a certificate, and Fabric's orderers have made another.
        assert!(!passes(&|ledger| {
            world.grow(ledger, 2, 2);
            world.append(ledger, 0, vec![entry(2, 1)]);
        }));
    }
}
