//! Notices that Fabric's files have blocks which the node's `joined` knows nothing of.
//!
//! Either Fabric's orderer has run again since the takeover, or `joined` is older than the export that it lies in. In an
//! export Fabric's blocks may follow ours, so there any later block counts.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use block_store::ledger::{Ledger, LedgerOptions};
use channel_life::notes::Mark;
use fabric_proto::ChannelId;
use replica_host::disk::{OverlayDisk, presence};

use super::export_mark::is_export;
use crate::channels::registrar::JOINED;
use crate::channels::registrar::migration::is_ours;
use crate::channels::registrar::migration::stock::{self, Found};
use crate::channels::registrar::store::JoinStore;

/// Commands read only our ledgers, which lack those blocks.
pub(in crate::channels::registrar) fn check_for_command(data_dir: &Path, store: &JoinStore) -> anyhow::Result<()> {
    check(data_dir, store, |_| true)
}

/// A start copies them while the channel has not opened, but on an export only after a rehearsal.
pub(in crate::channels::registrar) fn check_for_start(data_dir: &Path, store: &JoinStore) -> anyhow::Result<()> {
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

/// For channels that are restored beside a quorum of this service, which has Fabric's blocks. Call it before the backup is
/// copied, so that an outdated mark never lies in the data folder.
pub(in crate::channels::registrar) fn spend_outdated_marks(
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
        // A chain that cannot be read must not stop a node that needs nothing of it.
        if !matches!(overtaken_after(data_dir, &id, &dir, mark), Ok(None)) {
            store.mark(&id, Mark::Spent)?;
        }
    }
    Ok(())
}

/// The last block that a joined channel with this mark accounts for, if the chain in `dir` goes on after it.
fn overtaken_after(data_dir: &Path, id: &ChannelId, dir: &Path, mark: Option<Mark>) -> anyhow::Result<Option<u64>> {
    let last = match mark {
        Some(Mark::Asking(last) | Mark::Open(last)) => last,
        // The channel began with this service, or its mark is lost.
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
pub(in crate::channels::registrar) fn read_ledger(dir: &Path) -> anyhow::Result<Option<Ledger>> {
    if !presence::is_dir(dir)? {
        return Ok(None);
    }
    Ok(Some(Ledger::open_mending_on(Arc::new(OverlayDisk::open(dir)?), dir, LedgerOptions::default())?))
}
