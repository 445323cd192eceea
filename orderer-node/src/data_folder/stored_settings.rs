//! Stores the settings that each group was founded with, in a small file in its folder.
//!
//! Other settings make another group, which knows nothing of what the previous one ordered
//! (docs/internals/weights.md#shared-settings). A node whose settings were changed would wait
//! there for members that never come, so it reports the difference instead. Once a channel has left a group, the
//! node's file may change, and the group is found by what is stored.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, bail};
use block_store::consenter_history::ConsenterSpan;
use block_store::group::OrderingGroup;
use mod_smart::GroupId;
use replica_host::disk::{DirDisk, Disk as _, presence};
use replica_host::settings::{GroupSettings, as_written};
use serde::{Deserialize, Serialize};

use crate::config::group_folders;

/// The content of a group's `settings.toml`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Founded {
    /// [`OrderingGroup::plain_id`], in hex.
    consenters: String,
    ordering: GroupSettings,
}

/// Notes what a group is founded with, before anything else is written for it. `groups` holds a folder for each group.
///
/// # Errors
/// The same consenters have worked here under other settings, or the disk fails.
pub(crate) fn keep(groups: &Path, group: &OrderingGroup) -> anyhow::Result<()> {
    let folder = groups.join(hex::encode(group.id().0));
    check(groups, group)?;
    if presence::exists(&folder.join(FILE))? {
        return Ok(());
    }
    if !has_decided(groups, group.id())? {
        DirDisk::open(&folder)?.replace(UNDECIDED, NEW, &[])?;
    }
    let founded = Founded { consenters: hex::encode(group.plain_id().0), ordering: group.settings().clone() };
    let text = toml::to_string(&founded).context("cannot write the settings of the group")?;
    write(&folder, &format!("{HEADER}{text}")).context("cannot keep the settings of the group")
}

/// Notes that a group has delivered a decision here, and that this node votes in it. Until then its settings bind
/// nobody: they may be a mistake.
pub(crate) fn note_decided(groups: &Path, group: GroupId) -> anyhow::Result<()> {
    let folder = DirDisk::open(groups.join(hex::encode(group.0)))?;
    folder.remove(UNDECIDED)?;
    Ok(folder.sync_names()?)
}

/// Does the folder of a group hold a decision? A folder written by an earlier release counts as holding one.
pub(crate) fn has_decided(groups: &Path, group: GroupId) -> anyhow::Result<bool> {
    let folder = groups.join(hex::encode(group.0));
    let listed = std::fs::read_dir(&folder).and_then(|all| all.map(|entry| Ok(entry?.file_name())).collect());
    let mut names: Vec<_> = match listed {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(false),
        names => names.with_context(|| format!("cannot read {}", folder.display()))?,
    };
    // Ignore the lock and the temporary file, which a new folder has before its first real file.
    names.retain(|name| name != NEW && name != "lock");
    Ok(!names.is_empty() && names.iter().all(|name| name != UNDECIDED))
}

/// Refuses a group whose consenters have worked here under other settings.
pub(crate) fn check(groups: &Path, group: &OrderingGroup) -> anyhow::Result<()> {
    if !has_decided(groups, group.id())?
        && let Some(before) = others(groups, group)?
    {
        let ours = group.settings();
        let difference = ours.difference(&before).map_or_else(String::new, |difference| format!(": {difference}"));
        bail!(
            "the configuration has other settings in its section of ordering than those under which this node has ordered with \
             the same consenters (here: the configuration, there: before){difference}. Put them back \
             {}. A live channel gets other settings by `orderer settings --propose`, a new one by a mark in its genesis \
             block. They were: {before}",
            as_written(&before.lines())
        );
    }
    Ok(())
}

/// The group that ordered the blocks of `span` before the channel moved on. It has the shared settings that the span
/// names, or else those stored for its consenters, or else `settings`.
///
/// # Errors
/// The consenters cannot form a group, or the disk fails.
pub(crate) fn former_group(
    groups: &Path,
    span: &ConsenterSpan,
    settings: &GroupSettings,
) -> anyhow::Result<OrderingGroup> {
    let group = span.group(settings)?;
    // Treat an unreadable folder as this group's. That fails only the start of the former group, which stops no
    // channel.
    let has_worked = || has_decided(groups, group.id()).unwrap_or_else(|_| is_known(groups, group.id()));
    if group.named_settings().is_some() || has_worked() {
        return Ok(group);
    }
    match others(groups, &group)? {
        Some(before) => Ok(span.group(&before)?),
        None => Ok(group),
    }
}

/// The settings of another group of the same consenters that has worked here.
fn others(groups: &Path, group: &OrderingGroup) -> anyhow::Result<Option<GroupSettings>> {
    // A group from before shared settings existed has no `settings.toml`, and its folder is named by its id under plain
    // settings.
    let plain = groups.join(hex::encode(group.plain_id().0));
    if has_decided(groups, group.plain_id())? && !presence::exists(&plain.join(FILE))? {
        return Ok(Some(GroupSettings::plain()));
    }
    for folder in group_folders(groups)? {
        let file = folder.join(FILE);
        let text = match std::fs::read_to_string(&file) {
            Ok(text) => text,
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => continue,
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", file.display())),
        };
        let founded: Founded = toml::from_str(&text)
            .with_context(|| format!("{} does not tell the settings of a group", file.display()))?;
        if founded.consenters == hex::encode(group.plain_id().0) && !presence::exists(&folder.join(UNDECIDED))? {
            return Ok(Some(founded.ordering));
        }
    }
    Ok(None)
}

fn write(folder: &Path, text: &str) -> anyhow::Result<()> {
    Ok(DirDisk::open(folder)?.replace(FILE, NEW, text.as_bytes())?)
}

/// Does a group with this id have a folder here? In doubt it has.
pub(crate) fn is_known(groups: &Path, group: GroupId) -> bool {
    presence::may_exist(&groups.join(hex::encode(group.0)))
}

const FILE: &str = "settings.toml";
const UNDECIDED: &str = "undecided";
const NEW: &str = "settings.new";
const HEADER: &str =
    "# What this group was founded with. It is part of the group's name: changes here mean nothing.\n\n";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use block_store::group::ordering_group_after;
    use fabric_channel::ChannelConfig;
    use fabric_proto::common::Block;
    use prost::Message as _;

    use super::*;

    const BFT: &[u8] = include_bytes!("../../../fabric-channel/tests/data/bft/genesis.block");

    fn group(moves: u64, settings: &str) -> OrderingGroup {
        let config = ChannelConfig::from_block(&Block::decode(BFT).unwrap()).unwrap();
        ordering_group_after(&config, moves, &toml::from_str(settings).unwrap()).unwrap()
    }

    #[test]
    fn a_start_under_other_settings_is_refused_with_the_difference_and_those_of_before_are_taken_again() {
        let groups = tempfile::tempdir().unwrap();
        let keep = |settings: &str| keep(groups.path(), &group(0, settings)).map_err(|error| error.to_string());
        keep("window = 4").unwrap();
        note_decided(groups.path(), group(0, "window = 4").id()).unwrap();
        keep("window = 4").unwrap();
        let error = keep("window = 1").unwrap_err();
        assert!(error.contains("`window` is 1 here and 4 there"), "{error}");
        assert!(error.contains("BFT.Ordering") && error.contains("Window: 4;"), "{error}");
        assert!(error.ends_with("They were: window 4"), "{error}");
        assert!(keep("window = 4\ntentative = true").unwrap_err().contains("`tentative` is true here and false there"));
        assert_eq!(keep("window = 4"), Ok(()));
        assert_eq!(std::fs::read_dir(groups.path()).unwrap().count(), 1, "a refused group leaves nothing");
    }

    #[test]
    fn a_group_from_before_there_were_settings_has_plain_ones() {
        let groups = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(groups.path().join(hex::encode(group(0, "").plain_id().0)).join("checkpoints"))
            .unwrap();
        assert!(keep(groups.path(), &group(0, "window = 4")).unwrap_err().to_string().contains("4 here and 1 there"));
        keep(groups.path(), &group(0, "window = 1")).unwrap();
        assert!(keep(groups.path(), &group(0, "window = 4")).is_err(), "noted or not");
    }

    #[test]
    fn a_group_that_was_left_is_found_whatever_the_file_says_now() {
        let groups = tempfile::tempdir().unwrap();
        let config = ChannelConfig::from_block(&Block::decode(BFT).unwrap()).unwrap();
        let founded_at = block_store::ledger::Tip { number: 0, header_hash: [0; 32] };
        let (span, file) = (ConsenterSpan { founded_at, moves: 0, config }, toml::from_str("window = 8").unwrap());
        let found = || former_group(groups.path(), &span, &file).unwrap().id();
        assert_eq!(found(), group(0, "window = 8").id());
        keep(groups.path(), &group(0, "window = 4")).unwrap();
        assert_eq!(found(), group(0, "window = 8").id(), "settings that never had a quorum bind nobody");
        keep(groups.path(), &group(0, "window = 8")).unwrap();
        note_decided(groups.path(), group(0, "window = 4").id()).unwrap();
        assert_eq!(found(), group(0, "window = 4").id());
    }

    #[test]
    fn other_consenters_and_other_incarnations_are_other_groups() {
        let groups = tempfile::tempdir().unwrap();
        keep(groups.path(), &group(0, "window = 4")).unwrap();
        keep(groups.path(), &group(1, "window = 1")).unwrap();
        assert!(is_known(groups.path(), group(1, "window = 1").id()));
    }

    #[test]
    fn a_folder_that_is_being_made_holds_no_decision() {
        let (groups, group) = (tempfile::tempdir().unwrap(), GroupId([1; 32]));
        let folder = groups.path().join(hex::encode(group.0));
        drop(DirDisk::open(&folder).unwrap());
        assert!(!has_decided(groups.path(), group).unwrap());
        std::fs::write(folder.join(NEW), []).unwrap();
        assert!(!has_decided(groups.path(), group).unwrap());
        std::fs::create_dir(folder.join("checkpoints")).unwrap();
        assert!(has_decided(groups.path(), group).unwrap(), "an earlier release has made it");
    }

    #[test]
    fn an_unreadable_folder_that_is_no_group_keeps_no_group_from_starting() {
        let groups = tempfile::tempdir().unwrap();
        // Not even root can read through a loop.
        for folder in ["lost+found", "set-aside-1"].map(|name| groups.path().join(name)) {
            std::os::unix::fs::symlink(&folder, &folder).unwrap();
        }
        keep(groups.path(), &group(0, "window = 4")).unwrap();
    }

    #[test]
    fn a_folder_that_cannot_be_looked_at_is_not_taken_for_absent() {
        let (groups, group) = (tempfile::tempdir().unwrap(), group(0, "window = 4"));
        let folder = groups.path().join(hex::encode(group.id().0));
        std::os::unix::fs::symlink(&folder, &folder).unwrap();
        assert!(is_known(groups.path(), group.id()) && check(groups.path(), &group).is_err());
    }
}
