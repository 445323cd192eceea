//! `orderer restore`: brings a node that has lost its disk back into its groups
//! (docs/backup-and-recovery.md#restore-a-node).
//!
//! It takes from a backup only what may come from one, and loses nothing that is there. So it may be repeated or killed
//! at any point.

mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use block_store::group::OrderingGroup;
use channel_life::recovery::{VotingReport, may_be_restored, needs_journal};
use fabric_channel::{ChannelConfig, consenter_set, name_consenters};
use fabric_proto::ChannelId;
use fabric_proto::common::Status;
use fabric_proto::metadata::last_config_index;
use frontend_shim::release::Stamp;
use futures::future::join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use mod_smart::{ReplicaId, Voters};
use replica_host::disk::DirDisk;

use self::files::{Backup, Groups};
use crate::client::{Content, Position, Seek};
use crate::commands::stopped::owner::AsOwner;
use crate::commands::stopped::{
    LoadedKeys, check_not_running, is_busy, is_left_to_start, lock, lock_if_used, read_join_block, running, say,
};
use crate::commands::waiting::{StartArgs, tell};
use crate::config::Config;
use crate::data_folder::export_mark::{FirstUse, check_first_use};
use crate::data_folder::join_block::{JoinBlock, group_of};
use crate::data_folder::overtaken::spend_outdated_marks;
use crate::data_folder::stock;
use crate::data_folder::store::{JOINED, JoinStore};
use crate::ledgers::queries::single_block;
use crate::ledgers::sources::{Source, has_status};
use crate::runtime::watch_command;
use crate::status::socket::status_socket;

/// The arguments of `orderer restore`.
#[derive(Clone, Debug, clap::Args)]
pub struct RestoreArgs {
    /// A backup with the folder `joined`, and maybe `ledger`. Nothing else is taken from it.
    #[arg(long, value_name = "DIR")]
    from: Option<PathBuf>,
    /// The newest config block of a channel that the backup lacks, or that has other consenters by now.
    #[arg(long, value_name = "FILE")]
    join: Vec<PathBuf>,
    /// A channel whose group has lost too many disks. The node starts without it, so that it can be recovered.
    #[arg(long, value_name = "NAME")]
    leave_out: Vec<ChannelId>,
    /// Move the groups and journals that are here aside, because they came from a snapshot or are damaged.
    #[arg(long)]
    set_aside: bool,
    #[command(flatten)]
    then: StartArgs,
}

/// Prepares the data folder of a stopped node. If the node runs, or is started by `--start`, waits until it votes.
///
/// # Errors
/// The node could not return, or must not. The text names the remedy.
pub fn restore(config: &Config, arguments: &RestoreArgs) -> anyhow::Result<()> {
    let _watch = watch_command();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let read = |files: &[PathBuf]| files.iter().map(|file| read_join_block(file)).collect::<anyhow::Result<Vec<_>>>();
    let (mut given, mut configured) = (read(&arguments.join)?, read(&config.channels)?);
    let owner = AsOwner::of(&config.data_dir)?.announced();
    let backup = arguments.from.as_deref().map(|dir| Backup::open(dir, &config.data_dir)).transpose()?;
    let backup = backup.map(|it| it.without(&arguments.leave_out));
    for dir in arguments.from.iter().chain([&config.data_dir]) {
        let notes = JoinStore::notes_in(&dir.join(JOINED));
        configured.retain(|join| !is_left_to_start(join, &notes));
    }
    given.extend(configured);
    let was_stopped = match lock_if_used(&config.data_dir) {
        Err(error) if is_busy(&error) => arguments.check_restored(config, backup.as_ref(), &given).map(|()| false),
        Ok(locked) => LoadedKeys::with(config, |keys| {
            let store = locked.map(|(store, _)| store);
            runtime.block_on(arguments.prepare(config, keys, store, backup.as_ref(), given)).map(|()| true)
        }),
        Err(error) => Err(error),
    }?;
    drop(owner);
    if !was_stopped {
        tell("the node runs already, so nothing is copied");
    }
    for id in &arguments.leave_out {
        say(id, "it is left out. Unless its group orders, do not join it, but recover it (docs/disaster-recovery.md)");
    }
    if was_stopped && !arguments.then.start()? {
        return Ok(());
    }
    runtime.block_on(arguments.then.wait().until_ready(|| status_socket(config), &[] as &[&str]))?;
    tell("the node votes in all its groups, and serves its channels: you may work on the next one");
    Ok(())
}

impl RestoreArgs {
    /// Checks that a running node is already what these arguments ask for.
    fn check_restored(&self, config: &Config, backup: Option<&Backup>, given: &[JoinBlock]) -> anyhow::Result<()> {
        ensure!(
            !self.set_aside,
            "the node runs: stop it first. To wait for a node that is restored, leave out --set-aside"
        );
        if let Some(id) = self.leave_out.iter().find(|id| JoinStore::has(&config.data_dir.join(JOINED), id)) {
            bail!("the node runs with channel {id}, which was to be left out: stop it (docs/disaster-recovery.md)");
        }
        let mut wanted = backup.iter().flat_map(|it| &it.joins).chain(given).map(|join| join.config.channel_id());
        match wanted.find(|id| !JoinStore::has(&config.data_dir.join(JOINED), id)) {
            Some(id) => bail!(
                "the node runs without channel {id}. If the channel is to be recovered, name it with --leave-out. Otherwise \
                 stop the node first"
            ),
            None => Ok(()),
        }
    }

    /// Refuses a restore that would leave a chain of Fabric's orderer in the data folder without restoring its channel.
    /// A node that has lost its notes would take that chain over again.
    fn check_fabrics_chains(&self, config: &Config, restored: &[&ChannelId]) -> anyhow::Result<()> {
        for id in &self.leave_out {
            if let Some(found) = stock::channels(&config.data_dir)?.get(id) {
                bail!(
                    "the node would take channel {id} over from Fabric's orderer, and could fork it: move {} out of the data \
                     folder and keep it",
                    found.path().display()
                );
            }
        }
        check_first_use(&config.data_dir, FirstUse::Restore(restored))
    }

    async fn prepare(
        &self,
        config: &Config,
        keys: &LoadedKeys,
        store: Option<JoinStore>,
        backup: Option<&Backup>,
        given: Vec<JoinBlock>,
    ) -> anyhow::Result<()> {
        Stamp::read(&config.data_dir)?;
        let groups = Groups::of(config)?;
        ensure!(
            self.set_aside || groups.is_empty(),
            "this node has groups or journals, such as {groups}. If they are as it left them, just start it. If they came \
             from a backup or a snapshot, or some are lost, add --set-aside"
        );
        let own = Backup::of_stopped_node(&config.data_dir)?;
        let are_newest: BTreeSet<_> =
            given[..self.join.len()].iter().map(|it| it.config.channel_id().clone()).collect();
        let (mut channels, mut joins) = (BTreeMap::<ChannelId, ChannelConfig>::new(), BTreeMap::new());
        let stored = [&own]
            .into_iter()
            .chain(backup)
            .flat_map(|it| it.joins.iter().map(|join| (it.newest_config(join, config.embedded_frontend), None)));
        for (config, block) in stored.chain(given.into_iter().map(|join| (join.config, Some(join.encoded)))) {
            let (id, known) = (config.channel_id().clone(), channels.get(config.channel_id()));
            if known.is_some_and(|known| known.sequence() >= config.sequence()) {
                continue;
            }
            // Prefer the newer block as join block if its consenters differ: those of the older configuration may all
            // be gone.
            if let Some(block) = block.filter(|_| known.is_none_or(|known| !consenter_set::is_same(known, &config))) {
                joins.insert(id.clone(), block);
            }
            channels.insert(id, config);
        }
        if let Some(id) = self.leave_out.iter().find(|id| channels.contains_key(*id)) {
            bail!(
                "the node would start with channel {id} all the same: move joined/{id}.block and ledger/{id} out of the data \
                 folder, and give no block of it with --join or in the settings"
            );
        }
        ensure!(
            !channels.is_empty() || self.leave_out.is_empty(),
            "all channels are left out, so there is nothing to restore: recover them (docs/disaster-recovery.md)"
        );
        ensure!(
            !channels.is_empty(),
            "there is no channel to restore: name a backup with --from, or the newest config block of each channel with --join"
        );
        let restored: Vec<_> = channels.keys().collect();
        if store.is_none() {
            self.check_fabrics_chains(config, &restored)?;
        }
        let has_journals = !groups.is_empty();
        let checks = channels.iter().map(async |(id, channel)| {
            check_channel(channel, are_newest.contains(id), has_journals, config, keys)
                .await
                .with_context(|| format!("channel {id}"))
        });
        futures::stream::iter(checks).buffered(CHECKED_AT_ONCE).try_collect::<()>().await?;
        // Make sure that the data folder can be created before anything is moved. Create its lock file only after the
        // groups are set aside, because with that file a node would start them.
        DirDisk::open_shared(config.data_dir.join(JOINED)).context("the data folder")?;
        groups.set_aside()?;
        let store = store.map_or_else(|| lock(&config.data_dir).map(|(store, _)| store), Ok)?;
        spend_outdated_marks(&config.data_dir, &store, self.from.as_deref(), &restored)?;
        backup.map_or(Ok(()), |backup| backup.copy_to(&config.data_dir, &store))?;
        joins.iter().try_for_each(|(id, block)| store.keep(id, block))?;
        tell(format!("{} is ready. The node fetches the rest from the others", config.data_dir.display()));
        Ok(())
    }
}

/// Checks that the channel's group can take this node back, under the `known` configuration and under any later one
/// that the orderers show. The node may have become a consenter since the backup, and others may have left.
async fn check_channel(
    known: &ChannelConfig,
    is_newest: bool,
    has_journals: bool,
    config: &Config,
    keys: &LoadedKeys,
) -> anyhow::Result<()> {
    let later = if is_newest { Vec::new() } else { naming_configs(known, config, keys).await? };
    if later.is_empty() || names(known, keys) {
        check_others(known, has_journals, config, keys).await?;
    }
    for channel in later.iter().filter(|it| !consenter_set::is_same(known, it)) {
        check_others(channel, has_journals, config, keys).await.with_context(|| {
            format!(
                "an orderer shows config sequence {} (if that is not the newest, give the newest config block with --join)",
                channel.sequence()
            )
        })?;
    }
    Ok(())
}

/// The later configurations in which orderers show this node as a consenter. They are not verified, so the node must
/// pass under each: a faulty orderer can make the command refuse, but cannot hide what a correct one shows.
async fn naming_configs(
    known: &ChannelConfig,
    config: &Config,
    keys: &LoadedKeys,
) -> anyhow::Result<Vec<ChannelConfig>> {
    let ask = async |source: Source| {
        let newest = Seek { from: Position::Newest, to: Position::Newest, content: Content::HeadersWithSignatures };
        let mut blocks = source.open(newest, ANSWER_TIMEOUT).await?;
        let number = last_config_index(&single_block(&mut blocks).await?)?;
        blocks.seek(Seek::range(number, number)).await?;
        anyhow::Ok(ChannelConfig::from_block(&single_block(&mut blocks).await?)?)
    };
    let sources = keys.puller().with_address_overrides(config.addresses.clone()).endpoints_and_consenters(known);
    let answers = join_all(sources.into_iter().map(ask)).await;
    ensure!(
        names(known, keys)
            || answers
                .iter()
                .any(|answer| answer.as_ref().err().is_none_or(|error| has_status(error, Status::Forbidden))),
        "the backup does not name this node as a consenter, and no orderer says whether it has become one. Start those \
         that have their disks, or give the newest config block with --join. If it is certainly no consenter, give the \
         backup's joined/{}.block",
        known.channel_id()
    );
    let later = answers
        .into_iter()
        .flatten()
        .filter(|it| it.channel_id() == known.channel_id() && it.sequence() > known.sequence());
    let mut naming: Vec<_> = later.filter(|it| names(it, keys)).collect();
    naming.dedup_by(|one, other| one.bundle().tree() == other.bundle().tree());
    Ok(naming)
}

fn names(channel: &ChannelConfig, keys: &LoadedKeys) -> bool {
    group_of(channel).is_ok_and(|group| keys.keys.membership(&group).is_some())
}

/// Refuses unless the node's group can take it back.
async fn check_others(
    channel: &ChannelConfig,
    has_journals: bool,
    config: &Config,
    keys: &LoadedKeys,
) -> anyhow::Result<()> {
    let group = block_store::group::ordering_group_after(channel, 0, &config.group_settings)?;
    let Some(me) = keys.keys.membership(&group).map(|it| it.me) else {
        say(channel.channel_id(), "it does not name the keys of this node, which will follow it");
        return Ok(());
    };
    let there = running(&group, config, &keys.client_tls).await;
    check_not_running(&group, Some(me), there)?;
    ensure!(
        group.view().n() > 1,
        "this node is its only consenter, so nobody can take it back: restore any other channels with --leave-out, and \
         recover this one (docs/disaster-recovery.md). If it has other consenters by now, give its newest config block \
         with --join"
    );
    let others = |runs: bool| {
        let members = group.view().replicas().filter(|member| *member != me && there.contains(*member) == runs);
        name_consenters(&members.filter_map(|member| Some(group.consenter(member)?.id)).collect::<Vec<_>>())
    };
    ensure!(
        may_be_restored(group.view(), there, me),
        "the other consenters that run are no quorum: an answer comes from {}, and none from {}. Start those that have \
         their disks. If too many are lost, start no empty node in this group: restore any other channels with \
         --leave-out, and recover this one (docs/disaster-recovery.md). If the channel has other consenters by now, give \
         its newest config block with --join",
        others(true),
        others(false)
    );
    if has_journals {
        check_votes(channel, &group, me, there, config, keys).await?;
    }
    say(channel.channel_id(), format!("this node will return beside {}", others(true)));
    Ok(())
}

/// Refuses to set the journals aside if too few other members vote. A running member may be non-voting, and only a
/// voting quorum can readmit a node without a journal.
async fn check_votes(
    channel: &ChannelConfig,
    group: &OrderingGroup,
    me: ReplicaId,
    there: Voters,
    config: &Config,
    keys: &LoadedKeys,
) -> anyhow::Result<()> {
    let sources = keys.puller().with_address_overrides(config.addresses.clone()).endpoints_and_consenters(channel);
    let mut heard = ask_about_votes(group, &sources).await;
    if needs_journal(group.view(), there, me, &heard) {
        tokio::time::sleep(SETTLING_TIME).await;
        // Ask again, and keep the earlier answer of an orderer that gives no clear one now: silence does not withdraw a
        // report of missing votes.
        for (before, now) in heard.iter_mut().zip(ask_about_votes(group, &sources).await) {
            if now.1 != VotingReport::Unclear {
                *before = now;
            }
        }
    }
    ensure!(
        !needs_journal(group.view(), there, me, &heard),
        "the other consenters run, but too few of them vote, so nobody could readmit this node. Nothing was moved. If its \
         journals are as it left them, start it again, wait until `orderer status` shows SILENT at no node, and then \
         repeat this. If they are lost, damaged or an old copy, or if a node stays SILENT, recover the channel \
         (docs/disaster-recovery.md), and restore any others with --leave-out"
    );
    let named: Vec<_> = sources.iter().zip(heard).map(|(source, (_, said))| (source.name(), said)).collect();
    say(channel.channel_id(), describe_votes(&named));
    Ok(())
}

/// Summarises for the operator what the orderers said about their votes. Reports of missing votes become a warning,
/// because they may be true although they were too few to stop the restore.
fn describe_votes(heard: &[(&str, VotingReport)]) -> String {
    let complaints = heard.iter().filter_map(|(source, said)| match said {
        VotingReport::DoesNotVote => Some(format!("{source} says that it does not vote")),
        VotingReport::TooFewVote => Some(format!("{source} says that too few consenters vote")),
        VotingReport::NoComplaint | VotingReport::Unclear => None,
    });
    let doubt = match complaints.reduce(|all, next| format!("{all}, and {next}")) {
        Some(complaints) => complaints,
        None if heard.iter().any(|(_, said)| *said == VotingReport::NoComplaint) => {
            return "the others report no lack of votes".to_owned();
        }
        None => "no orderer tells whether the others vote".to_owned(),
    };
    format!("WARNING: {doubt}. If too few of the others vote, only a recovery brings the channel back")
}

/// Asks each source whether it votes. The answers are in the order of the sources, each with the member at whose
/// address it was given.
async fn ask_about_votes(group: &OrderingGroup, sources: &[Source]) -> Vec<(Option<ReplicaId>, VotingReport)> {
    let ask = async |source: &Source| {
        let is_there = |member: &ReplicaId| group.consenter(*member).is_some_and(|it| it.address() == source.name());
        let said = tokio::time::timeout(ANSWER_TIMEOUT, source.voting_report()).await;
        (group.view().replicas().find(is_there), said.ok().and_then(Result::ok).unwrap_or(VotingReport::Unclear))
    };
    join_all(sources.iter().map(ask)).await
}

/// The pause before the orderers are asked about their votes a second time. A member that has just started counts as
/// absent until the others have its report.
const SETTLING_TIME: Duration = Duration::from_secs(3);

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// How many channels are checked at once. An orderer that is down costs each channel some seconds.
const CHECKED_AT_ONCE: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complaint_that_does_not_stop_a_restore_is_a_warning_with_its_source() {
        let beside_content =
            |said| describe_votes(&[("content:7050", VotingReport::NoComplaint), ("other:7050", said)]);
        for line in [VotingReport::DoesNotVote, VotingReport::TooFewVote].map(beside_content) {
            assert!(line.starts_with("WARNING: other:7050 says") && !line.contains("content:7050"), "{line}");
        }
        assert!(beside_content(VotingReport::Unclear).starts_with("the others report no lack of votes"));
        assert!(describe_votes(&[("other:7050", VotingReport::Unclear)]).starts_with("WARNING: no orderer tells"));
    }
}
