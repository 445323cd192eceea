//! Finds what earlier takeovers have left in a data folder and Fabric's chains do not show: used group ids and
//! rolled-back blocks.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use mod_smart::GroupId;
use prost::Message as _;
use replica_host::disk::{presence, private};

use crate::data_folder::overtaken::{is_ours, read_ledger};
use crate::data_folder::stock::block_at;

/// The groups that have run in this folder, or in one that it was exported from.
pub(super) fn groups(data_dir: &Path) -> anyhow::Result<BTreeSet<GroupId>> {
    let mut ids = names(&data_dir.join("groups"))?;
    for folder in rolled_back(data_dir)? {
        ids.extend(names(&folder.join("groups"))?);
    }
    let file = data_dir.join(FORMER_GROUPS);
    if presence::exists(&file)? {
        let text = fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
        ids.extend(text.lines().map(str::to_owned));
    }
    Ok(ids.iter().filter_map(|id| hex::decode(id).ok()?.try_into().ok().map(GroupId)).collect())
}

/// Writes the ids of this node's groups into the export in `to`. The caller syncs that folder.
pub(super) fn pass_groups_on(data_dir: &Path, to: &Path) -> anyhow::Result<()> {
    let text: String = groups(data_dir)?.into_iter().map(|group| hex::encode(group.0) + "\n").collect();
    let path = to.join(FORMER_GROUPS);
    let write = || {
        let mut file = private::create(&path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

/// Refuses the chain in `dir` if it lacks a block that this service has certified before a rollback.
pub(super) fn check_rolled_back_in_time(data_dir: &Path, id: &ChannelId, dir: &Path) -> anyhow::Result<()> {
    for folder in rolled_back(data_dir)? {
        let ledger = folder.join("ledger").join(id.as_str());
        let newest = newest_certified(&ledger).with_context(|| format!("cannot read {}", ledger.display()))?;
        let Some(header) = newest.filter(is_ours).and_then(|block| block.header) else { continue };
        ensure!(
            block_at(dir, header.number)?.and_then(|block| block.header).is_some_and(|it| it.hash() == header.hash()),
            "the rollback came too late: Fabric's chain lacks block {} that this service has ordered. Stop Fabric's \
             orderers, and undo step 2 of docs/migrate-from-fabric.md#roll-back. Only if no peer has a block of {} that the \
             chain lacks, move that folder away instead, and keep it",
            header.number,
            ledger.display()
        );
    }
    Ok(())
}

fn newest_certified(dir: &Path) -> anyhow::Result<Option<Block>> {
    let Some(ledger) = read_ledger(dir)? else { return Ok(None) };
    let Some(number) = ledger.certified_height().checked_sub(1) else { return Ok(None) };
    Ok(ledger.read(number)?.map(|stored| Block::decode(stored.encoded())).transpose()?)
}

fn rolled_back(data_dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    Ok(names(data_dir)?.iter().filter(|name| name.starts_with("rolled-back")).map(|name| data_dir.join(name)).collect())
}

fn names(dir: &Path) -> anyhow::Result<Vec<String>> {
    let listed = presence::names(dir).map_err(|error| error.source);
    listed.with_context(|| format!("cannot read {}: let the node's user read it", dir.display()))
}

/// The file in an export that lists the former groups, one on each line.
const FORMER_GROUPS: &str = "former-groups";
