//! The command `verify` of both programs: it reads the data of a stopped node and changes nothing
//! (docs/backup-and-recovery.md#back-up).
//!
//! It runs what a start runs, on disks that keep every change in memory, and also reads the files that a start skips.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail, ensure};
use block_store::consenter_history::consenter_spans;
use block_store::group::OrderingGroup;
use block_store::ledger::Ledger;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use mod_smart::GroupId;
use prost::Message as _;
use replica_host::checkpoint::{CheckpointStore, Found, StateSource};
use replica_host::disk::{Disk, DiskError, MemDisk, OverlayDisk, presence};
use replica_host::journal::JournalOptions;
use replica_host::log::printable::in_one_line;
use replica_host::replica::past::{self, Unusable};
use replica_host::settings::GroupSettings;

use crate::commands::recovery::torn_tail::TornTail;
use crate::data_folder::journal_folder::check_named;
use crate::data_folder::store::{JoinStore, NOTES};
use crate::data_folder::stored_settings;
use crate::error_text::describe;
use crate::groups::group::empty_state;
use crate::runtime::watch_command;

/// The arguments of the command `verify`.
#[derive(Clone, Debug, clap::Args)]
pub struct VerifyArgs {
    /// The data folder of a node or a standalone frontend, or a backup. Default: that of the configuration.
    #[arg(value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The folder of the journals, if they are not in DIR.
    #[arg(long, value_name = "DIR", requires = "data_dir")]
    journal_dir: Option<PathBuf>,
}

/// A ledger, with the group that orders its next block.
struct Chain {
    channel: ChannelId,
    height: u64,
    group: OrderingGroup,
}

/// Verifies a data folder, and prints a line for each ledger and group. `configured` gives the data folder and the
/// journals' folder from the settings.
///
/// # Errors
/// Something is damaged or cannot be read, or the node runs.
pub fn run(
    arguments: VerifyArgs,
    configured: impl FnOnce() -> anyhow::Result<(PathBuf, Option<PathBuf>)>,
) -> anyhow::Result<()> {
    let _watch = watch_command();
    let (data_dir, journal_dir) = match arguments.data_dir {
        Some(data_dir) => (data_dir, arguments.journal_dir),
        None => configured()?,
    };
    let (joined, groups) = (data_dir.join("joined"), data_dir.join("groups"));
    let of_frontend = data_dir.join("frontend").join("joined");
    // Take the locks of `joined`: a running process holds one even without a channel, and none can start while they are
    // held. Do it first, because the hang detector sees these calls block on a dead mount.
    let locks = (open(&joined), open(&of_frontend));
    let is_ours = ["ledger", "channels", "groups", "joined"].iter().any(|name| data_dir.join(name).is_dir());
    ensure!(is_ours, "{} is not the data folder of a node or a frontend", data_dir.display());
    let _locks = (locks.0?, locks.1?);
    if groups.is_dir() && journal_dir.is_none() {
        check_named(
            &data_dir,
            None,
            "give DIR, and name the folder of the journals, or of their copy, with --journal-dir",
        )?;
    }
    let (mut chains, mut checked, mut failed) = (Vec::new(), 0, 0);
    // A backup may consist of join blocks alone, so missing ledgers are not always a fault.
    let has_ledgers = ["groups", "ledger", "channels"].iter().any(|name| data_dir.join(name).is_dir());
    let mut heights = BTreeMap::new();
    let mut tell = |subject: &dyn Display, outcome: anyhow::Result<String>| {
        (checked, failed) = (checked + 1, failed + u32::from(outcome.is_err()));
        let text = outcome.unwrap_or_else(|error| format!("FAILED: {}", describe(&error)));
        // Ignore a write error: a closed stdout must not change the exit status.
        let _ = writeln!(std::io::stdout(), "{}", in_one_line(format!("{subject}: {text}").into()));
    };
    for (name, dir) in entries(&data_dir.join("ledger"))?.into_iter().chain(entries(&data_dir.join("channels"))?) {
        if ChannelId::new(&name).is_ok() && presence::is_dir(&dir).unwrap_or(true) {
            let outcome = open_ledger(&dir).and_then(|(opened, torn)| {
                chains.extend(chain_of(&opened, &groups));
                heights.insert(name.clone(), opened.height());
                let intact = ledger(&opened, torn)?;
                check_join_block_is_in(&opened, &joined.join(format!("{name}.block"))).map(|()| intact)
            });
            tell(&format_args!("ledger of channel {name}"), outcome);
        }
    }
    // Require join blocks only for a node's ledgers. A frontend's join blocks may come from its settings.
    for (name, _) in entries(&data_dir.join("ledger"))?.into_iter().filter(|(_, dir)| dir.is_dir()) {
        if ChannelId::new(&name).is_ok_and(|id| !JoinStore::has(&joined, &id)) {
            let missing =
                anyhow!("joined/{name}.block is missing, so neither a start nor a restore takes the channel up");
            tell(&format_args!("join block of channel {name}"), Err(missing));
        }
    }
    if let Err(error) = JoinStore::check_promises(open(&joined)?) {
        tell(&"promises of recoveries", Err(error));
    }
    let in_joined = entries(&joined)?;
    if lacks_notes(&in_joined, &chains) {
        tell(&"WARNING", Ok(WITHOUT_NOTES.to_owned()));
    }
    for (name, file) in in_joined.into_iter().chain(entries(&of_frontend)?) {
        if let Some(channel) = name.strip_suffix(".block") {
            let height = has_ledgers.then(|| heights.get(channel).copied().unwrap_or(0));
            let has_folder =
                ["ledger", "channels"].iter().any(|all| presence::may_exist(&data_dir.join(all).join(channel)));
            tell(&format_args!("join block of channel {channel}"), join_block(channel, &file, height, has_folder));
        }
    }
    for (name, dir) in entries(&groups)? {
        let Some(id) = hex::decode(&name).ok().and_then(|id| id.try_into().ok()).map(GroupId) else { continue };
        let journal = journal_dir.as_ref().map_or_else(|| dir.join("journal"), |all| all.join(&name));
        let disks = GroupDisks { checkpoints: open(&dir.join("checkpoints"))?, journal: open(&journal)? };
        tell(&format_args!("group {id}"), group(&groups, id, disks, &journal, &chains));
    }
    ensure!(checked > 0, "{} holds no channel, so nothing was checked", data_dir.display());
    ensure!(failed == 0, "{failed} of the checks failed (docs/backup-and-recovery.md#damaged-files)");
    Ok(())
}

/// Should the operator be warned that `joined/NOTES` is missing? A node that has ordered nothing has no such file, so
/// it matters only if the node may be a channel's only consenter.
fn lacks_notes(in_joined: &[(String, PathBuf)], chains: &[Chain]) -> bool {
    let names = || in_joined.iter().map(|(name, _)| name.as_str());
    let has_several = |channel: &str| chains.iter().any(|it| it.channel.as_str() == channel && it.group.view().n() > 1);
    names().all(|name| name != NOTES) && !names().filter_map(|name| name.strip_suffix(".block")).all(has_several)
}

/// Opens a ledger, and measures what a start would cut off its end.
fn open_ledger(dir: &Path) -> anyhow::Result<(Ledger, Option<TornTail>)> {
    TornTail::measure(&open(dir)?, |disk| Ledger::open_thoroughly(disk, dir))
}

fn chain_of(ledger: &Ledger, groups: &Path) -> Option<Chain> {
    let span = consenter_spans(ledger).ok()?.pop()?;
    let group = stored_settings::former_group(groups, &span, &GroupSettings::plain()).ok()?;
    Some(Chain { channel: span.config.channel_id().clone(), height: ledger.height(), group })
}

/// Describes the ledgers that are shorter than the group's newest checkpoint says. A ledger itself does not show that
/// its last blocks are gone.
fn shortfalls(newest: &Found, id: GroupId, chains: &[Chain]) -> Vec<String> {
    let chains = chains.iter().filter(|chain| chain.group.id() == id && newest.origin == StateSource::Ours);
    let restore = |chain: &Chain| empty_state(&chain.group).successor(newest.checkpoint.application.clone()).ok();
    let Some(state) = chains.clone().next().and_then(restore) else { return Vec::new() };
    let shortfall = |Chain { channel, height, .. }: &Chain| {
        let last = state.tip(channel)?.number;
        (last >= *height).then(|| format!("the ledger of channel {channel} lacks blocks {height} to {last}"))
    };
    chains.filter_map(shortfall).collect()
}

fn ledger(ledger: &Ledger, torn: Option<TornTail>) -> anyhow::Result<String> {
    let has_set_aside = ledger.survey_set_aside()?;
    let report = ledger.damage_report();
    let mut findings = Vec::from_iter(report.damage);
    if report.repairs > 0 {
        let last = report.last_bit.map_or_else(String::new, |place| format!(", one changed bit in {place}"));
        findings.push(format!("it is damaged in {} places that the node repairs alone{last}", report.repairs));
    }
    ensure!(findings.is_empty(), "{}", findings.join("; "));
    let remark = if has_set_aside { "; its damaged-* files hold no other block, and can be deleted" } else { "" };
    let torn = torn.map_or_else(String::new, |torn| format!("; {torn}"));
    Ok(format!("intact, height {}, first block {}{torn}{remark}", ledger.height(), ledger.first()))
}

/// Fails if the ledger has another block in the place of the join block, which would fail the channel at the next
/// start. An unreadable join block passes, because another check reports it.
fn check_join_block_is_in(ledger: &Ledger, file: &Path) -> anyhow::Result<()> {
    let Some(header) = std::fs::read(file).ok().and_then(|bytes| Block::decode(&bytes[..]).ok()?.header) else {
        return Ok(());
    };
    ensure!(
        ledger.read(header.number)?.is_none_or(|stored| stored.header == header),
        "its block {} is not {}: copy that file from a backup of this chain",
        header.number,
        file.display()
    );
    Ok(())
}

/// Checks a join block's file, and describes its state. `height` is that of the channel's ledger, if the data folder
/// keeps ledgers.
fn join_block(channel: &str, file: &Path, height: Option<u64>, has_folder: bool) -> anyhow::Result<String> {
    let bytes = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let block = Block::decode(&bytes[..]).unwrap_or_default();
    let is_whole = block.header.as_ref().is_some_and(|header| header.fits_trusted(block.entries()));
    ensure!(is_whole, "{} is damaged: copy it from a backup, or from a node that joined with it", file.display());
    if let Ok(config) = ChannelConfig::from_past_block(&block) {
        JoinStore::check_name(channel, config.channel_id())?;
    }
    let number = block.header.as_ref().map_or(0, |header| header.number);
    // A join creates the ledger's folder at once, and stores a genesis block in it. So if either is missing, the ledger
    // is lost.
    ensure!(
        number > 0 && has_folder || height != Some(0),
        "the channel's ledger is gone: the node would have to fetch all blocks again"
    );
    if block.is_unhashed_genesis() {
        return Ok("not checked: it has no data hash, so compare it with the copies of others".to_owned());
    }
    Ok(if height > Some(number) { "intact" } else { "intact; the ledger has not reached it" }.to_owned())
}

struct GroupDisks {
    checkpoints: Arc<dyn Disk>,
    journal: Arc<dyn Disk>,
}

/// Checks the checkpoints and the journal of a group. `groups` is the folder of all groups, `place` that of the
/// journal.
fn group(groups: &Path, id: GroupId, disks: GroupDisks, place: &Path, chains: &[Chain]) -> anyhow::Result<String> {
    let (store, opened) = CheckpointStore::open(disks.checkpoints, id)?;
    let mut findings: Vec<String> =
        opened.damaged.iter().map(|it| format!("checkpoint {} is damaged: {}", it.file, it.reason)).collect();
    findings.extend(opened.newest.iter().flat_map(|newest| shortfalls(newest, id, chains)));
    let mut remark = "";
    match past::open(&disks.journal, id, JournalOptions::default(), opened.newest.as_ref())? {
        Ok((_, replay)) if replay.summary().torn.is_some() => remark = ", apart from a torn last write",
        Ok(_) => {}
        Err(Unusable::Damaged(what)) => findings.push(what),
        Err(Unusable::Empty) if opened.newest.is_some() => {
            findings.push(format!("it has a checkpoint, and no journal in {}", place.display()));
        }
        Err(Unusable::Empty) if stored_settings::has_decided(groups, id)? => {
            findings.push(format!("it has decided, and has no journal in {}", place.display()));
        }
        Err(Unusable::Empty) => remark = "; it has no journal yet",
    }
    ensure!(findings.is_empty(), "{}", findings.join("; "));
    Ok(format!("the journal and {} checkpoints are intact{remark}", store.instances().len()))
}

/// Opens a folder so that all changes stay in memory. A missing folder counts as empty.
fn open(dir: &Path) -> anyhow::Result<Arc<dyn Disk>> {
    match OverlayDisk::open(dir) {
        Ok(disk) => Ok(Arc::new(disk)),
        Err(DiskError { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(Arc::new(MemDisk::default())),
        Err(DiskError { source, .. }) if source.kind() == ErrorKind::ResourceBusy => {
            bail!("{} is in use: stop the node, or verify a copy", dir.display())
        }
        Err(error) => Err(error.into()),
    }
}

/// The names and paths in a folder that may not exist, in order.
fn entries(dir: &Path) -> anyhow::Result<Vec<(String, PathBuf)>> {
    let all = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        all => all.and_then(Iterator::collect::<Result<Vec<_>, _>>),
    };
    let all = all.with_context(|| format!("cannot read {}", dir.display()))?;
    let mut all: Vec<_> = all.iter().map(|it| (it.file_name().to_string_lossy().into_owned(), it.path())).collect();
    all.retain(|(name, _)| !presence::is_foreign(name));
    all.sort();
    Ok(all)
}

const WITHOUT_NOTES: &str = "joined/NOTES is missing. If this is a channel's only consenter, a start from this copy may \
                             fork the chain: back up again once it has ordered with this release \
                             (docs/backup-and-recovery.md#back-up)";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn strays_are_neither_channels_nor_damage() {
        let data = tempfile::tempdir().unwrap();
        for folder in ["joined", "ledger/lost+found", "ledger/.snapshot", "ledger/ch (copy)"] {
            std::fs::create_dir_all(data.path().join(folder)).unwrap();
        }
        std::fs::write(data.path().join("joined/._ch.block"), "Mac OS X").unwrap();
        let arguments = VerifyArgs { data_dir: None, journal_dir: None };
        let error = run(arguments, || Ok((data.path().to_owned(), None))).unwrap_err().to_string();
        assert!(error.contains("holds no channel"), "{error}");
    }
}
